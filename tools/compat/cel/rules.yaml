# The value on which expressions.txt runs, and its schema. The limits keep Kubernetes' estimates of
# costs low.
self:
  {text: "Héllo, World", count: 3, ratio: 2, port: "5%", data: "aGk=", timeout: 1h30m,
   lease: 3 days, day: "2026-02-03", time: "2026-02-03T12:00:00+02:00", a-b: 1, a.b: 2, a/b: 3,
   a__b: 4, namespace: "n", nothing: null, labels: {a-b: c, x: "y"}, numbers: [3, 1, 2],
   set: [a, b], keyed: [{name: a, size: 1}, {name: b, size: 2}]}
schema:
  type: object
  properties:
    text: &text {type: string, maxLength: 20}
    count: &integer {type: integer}
    ratio: {type: number}
    port: {x-kubernetes-int-or-string: true, maxLength: 20}
    data: {type: string, format: byte, maxLength: 20}
    timeout: {type: string, format: duration}
    lease: {type: string, format: duration}
    day: {type: string, format: date}
    time: {type: string, format: date-time}
    a-b: *integer
    a.b: *integer
    a/b: *integer
    a__b: *integer
    namespace: *text
    absent: *text
    nothing: {type: string, maxLength: 20, nullable: true}
    labels: &labels {type: object, maxProperties: 9, additionalProperties: *text}
    numbers: {type: array, maxItems: 9, items: *integer}
    set: {type: array, maxItems: 9, items: *text, x-kubernetes-list-type: set}
    keyed: &keyed
      type: array
      maxItems: 9
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: &item {type: object, required: [name], properties: {name: *text, size: *integer}}

# Each case creates a definition. Its steps create the object, patch it or its status, or replace
# the schema. Both servers must answer with the same code, causes and warnings.
cases:
  - name: messages, reasons and paths
    schema:
      type: object
      x-kubernetes-validations:
        - {rule: "self.metadata.name != 'one' || self.kind == ''"}
        - {rule: "false", fieldPath: .spec.count, message: " at a field "}
      properties:
        spec:
          type: object
          x-kubernetes-validations:
            - {rule: "false", messageExpression: "'count is %d'.format([self.count])"}
            - {rule: "false", messageExpression: self.labels.missing, message: an error}
            - {rule: "1 == 2", messageExpression: "' '"}
            - {rule: "1 == 3", messageExpression: "'a\\nb'"}
            - {rule: "false", reason: FieldValueRequired, fieldPath: ".labels['a.b']"}
            - {rule: "false", reason: FieldValueForbidden, fieldPath: "['count']"}
            - {rule: "false", reason: FieldValueDuplicate}
          properties:
            count:
              type: integer
              x-kubernetes-validations:
                - {rule: self > 5}
                - {rule: self > 6, reason: FieldValueDuplicate}
            labels:
              <<: *labels
              additionalProperties: {<<: *text, x-kubernetes-validations: [{rule: self == 'a'}]}
            list:
              type: array
              maxItems: 9
              x-kubernetes-validations: [{rule: self.size() == 1}]
              items: {type: number, nullable: true, x-kubernetes-validations: [{rule: self < 1.0}]}
    steps:
      - create: {spec: {count: 3, labels: {x: a, z: b}, list: [0, null, 1.5]}}

  - name: errors of the schema
    schema:
      type: object
      x-kubernetes-validations: [{rule: self.count > 5}]
      required: [count]
      properties: {count: {type: integer, minimum: 2}}
    steps:
      - create: {}
      - create: {count: 1}

  - name: transitions
    schema:
      type: object
      properties:
        count: {type: integer, x-kubernetes-validations: [{rule: self > oldSelf}]}
        text:
          <<: *text
          x-kubernetes-validations:
            - rule: oldSelf.orValue('a') == self
              optionalOldSelf: true
              messageExpression: "'not ' + self"
        keyed:
          <<: *keyed
          items:
            <<: *item
            x-kubernetes-validations:
              - {rule: self.size >= oldSelf.size, messageExpression: "'was in ' + oldSelf.name"}
        status:
          type: object
          properties: {size: *integer}
          x-kubernetes-validations: [{rule: self.size < 5}, {rule: self.size >= oldSelf.size}]
    steps:
      - create: {text: b}
      - create: {text: a, keyed: [{name: a, size: 1}, {name: b, size: 5}], status: {size: 9}}
      - patch: {text: b, keyed: [{name: b, size: 4}, {name: c, size: 0}, {name: a, size: 1}]}
      - status: {status: {size: 9}}
      - status: {status: {size: 4}}
      - status: {status: {size: 3}}
      - patch: {count: 1}
      - patch: {metadata: {labels: {a: b}}}

  - name: ratcheting
    schema:
      type: object
      properties:
        count: *integer
        other: *integer
        numbers: {type: array, maxItems: 9, items: *integer}
        keyed: *keyed
    steps:
      - create: {count: 1, numbers: [1], keyed: [{name: a, size: 1}]}
      - schema:
          type: object
          properties:
            count: &large {type: integer, x-kubernetes-validations: [{rule: self > 5}]}
            other: *integer
            numbers: {type: array, maxItems: 9, items: *large}
            keyed: {<<: *keyed, items: {<<: *item, properties: {name: *text, size: *large}}}
      - patch: {other: 1}
      - patch: {count: 2, numbers: [1, 9], keyed: [{name: b, size: 2}, {name: a, size: 1}]}
      - patch: {count: 6, numbers: [9], keyed: [{name: b, size: 6}, {name: a, size: 1}]}

  - name: invalid fields of rules
    schema:
      type: object
      properties: {count: *integer}
      x-kubernetes-validations:
        - {rule: " "}
        - {rule: "true", message: " "}
        - {rule: "true", message: "a\nb"}
        - {rule: "true ||\nfalse"}
        - {rule: "true", messageExpression: " "}
        - {rule: "true", reason: Because}
        - {rule: "true", fieldPath: .missing}
        - {rule: "true", fieldPath: count}

  - name: rules that do not compile
    schema:
      type: object
      properties:
        count: *integer
        list:
          type: array
          maxItems: 9
          items: {type: integer, x-kubernetes-validations: [{rule: self == oldSelf}]}
      x-kubernetes-validations:
        - {rule: self.size == 1, message: a message, reason: FieldValueInvalid}
        - {rule: other == 1}
        - {rule: "true", messageExpression: self.text}
        - {rule: "true", optionalOldSelf: true}
