# Admission policies, and the answer to a request that they match. `tests/policies.rs` runs these
# cases, and `tools/compat/kube-apiserver/policies.py` shows that kube-apiserver gives the same.
#
# Each of a case's `policies` is the spec of a policy NAME-INDEX, which matches objects with the
# label `case: NAME`. Its binding has the same name, and the fields of `binding`. Bob creates
# `object` (a ConfigMap, unless `path` says otherwise), and then sends `then` to its path. The first
# refusal or the last answer must have `code`, `reason`, `warnings` and `fields`, and contain
# `message`. `differs` says why kube-apiserver does not run a case.
fixtures:
- path: /api/v1/namespaces
  object: {metadata: {name: shop, labels: {tier: gold}}}
- path: /api/v1/namespaces/shop/configmaps
  object: {metadata: {name: low, labels: {limit: "true"}}, data: {max: "3"}}
- path: /api/v1/namespaces/shop/configmaps
  object: {metadata: {name: high, labels: {limit: "true"}}, data: {max: "9"}}
- path: /apis/rbac.authorization.k8s.io/v1/clusterroles
  object:
    metadata: {name: bob}
    rules:
    - {apiGroups: ["", apps, autoscaling], resources: ["*"], verbs: [create, patch, delete]}
- path: /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  object:
    metadata: {name: bob}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: bob}
    subjects: [{kind: User, name: bob}, {kind: Group, name: "system:serviceaccounts:robots"}]

cases:
- name: denied
  policies: [{validations: [{expression: "true"}, {expression: " has(object.data) "}]}]
  code: 422
  reason: Invalid
  message: >-
    configmaps "denied" is forbidden: ValidatingAdmissionPolicy 'denied-0' with binding 'denied-0'
    denied request: failed expression: has(object.data)
- name: reason
  policies: [{validations: [{expression: "false", message: never, reason: Forbidden}]}]
  code: 403
  reason: Forbidden
  message: "denied request: never"
- name: computed-message
  policies:
  - validations:
    - {expression: "false", message: plain, messageExpression: "'not ' + object.metadata.name"}
  code: 422
  message: "denied request: not computed-message"
- name: failed-message
  policies:
  - validations: [{expression: "false", message: plain, messageExpression: "'a' + object.nothing"}]
  code: 422
  message: "denied request: plain"
- name: warned
  policies: [{validations: [{expression: "false", message: a}, {expression: "false", message: b}]}]
  binding: {validationActions: [Warn, Audit]}
  code: 201
  warnings:
  - "Validation failed for ValidatingAdmissionPolicy 'warned-0' with binding 'warned-0': a"
  - "Validation failed for ValidatingAdmissionPolicy 'warned-0' with binding 'warned-0': b"
- name: failed
  policies: [{validations: [{expression: "object.nothing == 1", reason: Forbidden}]}]
  code: 422
  message: "expression 'object.nothing == 1' resulted in error: no such key: nothing"
- name: ignored
  policies: [{failurePolicy: Ignore, validations: [{expression: "object.nothing == 1"}]}]
  code: 201
- name: costly
  policies:
  - variables: [{name: l, expression: "'abcdefghijklmnopqrstuvwxyz0123456789'.split('')"}]
    validations:
    - expression: >-
        variables.l.all(a, variables.l.all(b, variables.l.all(c, variables.l.all(d, a + d != ''))))
  code: 422
  message: "resulted in error: operation cancelled: actual cost limit exceeded"
- name: request
  policies:
  - validations:
    - expression: request.operation == 'CREATE' && oldObject == null && !request.dryRun
    - expression: request.userInfo.username == 'bob' && request.namespace == 'shop'
    - expression: request.kind.kind == 'ConfigMap' && request.resource.resource == 'configmaps'
    - expression: request.name == 'request' && !has(request.subResource)
    - expression: request.options.kind == 'CreateOptions' && object.kind == 'ConfigMap'
    - expression: namespaceObject.metadata.labels.tier == 'gold'
    - {expression: "false", message: the others hold}
  code: 422
  message: the others hold
- name: update
  policies: [{validations: [{expression: "oldObject == null || object.data == oldObject.data"}]}]
  object: {data: {a: "1"}}
  then: {method: PATCH, body: {data: {a: "2"}}}
  code: 422
  message: "failed expression: oldObject == null"
- name: delete
  policies:
  - validations: [{expression: "object != null", messageExpression: "'keep ' + oldObject.data.a"}]
  object: {data: {a: it}}
  then: {method: DELETE, body: {}}
  code: 422
  message: keep it
- name: variables
  policies:
  - variables:
    - {name: unused, expression: object.nothing}
    - {name: count, expression: int(object.data.count)}
    - {name: twice, expression: variables.count * 2}
    validations:
    - {expression: variables.twice < 8, messageExpression: "'got ' + string(variables.twice)"}
  object: {data: {count: "4"}}
  code: 422
  message: got 8
- name: condition-false
  policies:
  - matchConditions: [{name: a, expression: object.nothing == 1}, {name: b, expression: "false"}]
    validations: [{expression: "false"}]
  code: 201
- name: conditions-fail
  policies:
  - matchConditions: [{name: a, expression: object.a == 1}, {name: b, expression: object.b == 1}]
    validations: [{expression: "true"}]
  code: 422
  message: >-
    denied request: [expression 'object.a == 1' resulted in error: no such key: a, expression
    'object.b == 1' resulted in error: no such key: b]
- name: annotation-fails
  policies: [{auditAnnotations: [{key: a, valueExpression: string(object.a)}]}]
  binding: {validationActions: [Warn]}
  code: 422
  message: "denied request: expression 'string(object.a)' resulted in error: no such key: a"
- name: authorizer
  policies:
  - validations:
    - expression: authorizer.requestResource.check('patch').allowed()
    - expression: "!authorizer.requestResource.check('get').allowed()"
    - expression: authorizer.path('/version').check('get').allowed()
    - expression: "!authorizer.group('batch').resource('jobs').check('create').allowed()"
    - expression: >-
        authorizer.serviceAccount('robots', 'a').group('apps').resource('deployments')
        .subresource('scale').namespace('x').name('y').check('patch').reason().contains('"bob"')
    - expression: "!authorizer.serviceAccount('b', 'a').group('').resource('pods')
        .check('create').allowed()"
    - {expression: "false", message: the others hold}
  code: 422
  message: the others hold
- name: equivalent-version
  policies:
  - rule: {apiGroups: [autoscaling], apiVersions: [v1]}
    validations:
    - expression: "false"
      messageExpression: >-
        request.requestKind.version + ' as ' + request.kind.version + ' ' +
        string(object.spec.targetCPUUtilizationPercentage)
  path: /apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers
  object:
    spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}
  code: 422
  message: v2 as v1 80

- name: named-params
  policies:
  - &limited
    paramKind: {apiVersion: v1, kind: ConfigMap}
    validations:
    - expression: params != null && int(params.data.max) >= 5
      messageExpression: "params == null ? 'none' : 'above ' + params.metadata.name"
  binding: {paramRef: {name: high, parameterNotFoundAction: Deny}}
  code: 201
- name: selected-params
  policies: [*limited]
  binding: {paramRef: {selector: {matchLabels: {limit: "true"}}, parameterNotFoundAction: Deny}}
  code: 422
  message: above low
- name: no-reference
  policies: [*limited]
  code: 422
  message: "denied request: none"
- name: params-missing
  policies: [*limited]
  binding: {paramRef: {name: low, namespace: default, parameterNotFoundAction: Deny}}
  code: 422
  message: >-
    failed to configure binding: no params found for policy binding with `Deny`
    parameterNotFoundAction
- name: params-optional
  policies: [*limited]
  binding: {paramRef: {name: other, parameterNotFoundAction: Allow}}
  code: 201
- name: params-unknown
  policies: [{paramKind: {apiVersion: a.io/v1, kind: B}, validations: [{expression: "true"}]}]
  code: 422
  message: >-
    ValidatingAdmissionPolicy 'params-unknown-0' denied request: failed to configure policy: failed
    to find resource referenced by paramKind: 'a.io/v1, Kind=B'

- name: syntax
  policies: [{validations: [{expression: "1 +"}]}]
  code: 422
  message: 'spec.validations[0].expression: Invalid value: "1 +": compilation failed: ERROR:'
- name: undeclared-params
  policies: [{validations: [{expression: "params == null"}]}]
  code: 422
  message: "compilation failed: ERROR: <input>:1:1: undeclared reference to 'params'"
- name: later-variable
  policies:
  - variables: [{name: a, expression: variables.b}, {name: b, expression: "1"}]
    validations: [{expression: "true"}]
  code: 422
  message: 'spec.variables[0].expression: Invalid value: "variables.b": compilation failed'
- name: message-authorizer
  policies:
  - validations: [{expression: "true", messageExpression: "string(authorizer == null)"}]
  code: 422
  message: undeclared reference to 'authorizer'
- name: condition-syntax
  policies: [{matchConditions: [{name: a, expression: "a b"}], validations: [{expression: "true"}]}]
  code: 422
  message: 'spec.matchConditions[0].expression: Invalid value: "a b": compilation failed'

- name: applied
  policies:
  - variables: [{name: image, expression: "'proxy:' + namespaceObject.metadata.labels.tier"}]
    mutations:
    - apply: >-
        Object{spec: Object.spec{template: Object.spec.template{spec: Object.spec.template.spec{
        containers: [Object.spec.template.spec.containers{name: 'side', image: variables.image}]}}}}
    - apply: "Object{spec: Object.spec{replicas: size(object.spec.template.spec.containers)}}"
  path: &deployments /apis/apps/v1/namespaces/shop/deployments
  object: &deployment
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [{name: main, image: main}]}}
  code: 201
  fields:
    /spec/replicas: 2
    /spec/template/spec/containers/0/name: main
    /spec/template/spec/containers/1/image: "proxy:gold"
    /spec/template/spec/containers/1/imagePullPolicy: IfNotPresent
- name: atomic
  policies: [{mutations: [{apply: "Object{spec: Object.spec{selector: Object.spec.selector{}}}"}]}]
  path: *deployments
  object: *deployment
  code: 403
  reason: Invalid
  message: >-
    policy 'atomic-0' with binding 'atomic-0' denied request: error applying patch: invalid
    ApplyConfiguration: may not mutate atomic arrays, maps or structs: .spec.selector
- name: undeclared-field
  policies: [{mutations: [{apply: "Object{nothing: 1}"}]}]
  code: 403
  message: "failed to convert patch object to typed object: .nothing: field not declared in schema"
- name: patched
  policies:
  - mutations:
    - patch: >-
        [JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.io/b'),
        value: 'c'}, JSONPatch{op: 'replace', path: '/data', value: {'a': 'b'}}]
    - patch: >-
        [JSONPatch{op: 'remove', path: '/data'}, JSONPatch{op: 'test', path: '/kind', value: 'A'}]
  code: 201
  fields: {/metadata/labels/a.io~1b: c, /data/a: b}
- name: missing-path
  policies: [{mutations: [{patch: "[JSONPatch{op: 'add', path: '/data/a', value: 'b'}]"}]}]
  code: 403
  message: 'JSON Patch: add operation does not apply: doc is missing path: "/data/a": missing value'
- name: ignored-mutation
  policies:
  - failurePolicy: Ignore
    mutations: [{apply: "Object{data: object.nothing}"}, {apply: "Object{data: {'a': 'b'}}"}]
  code: 201
  fields: {/data/a: b}
- name: unknown-field
  policies: [{mutations: [{patch: "[JSONPatch{op: 'add', path: '/nothing', value: 1}]"}]}]
  code: 500
  message: 'Internal error occurred: strict decoding error: unknown field "nothing"'
- name: reinvoked
  policies:
  - reinvocationPolicy: IfNeeded
    mutations: [{apply: "Object{data: {'a': object.data.a + 'a'}}"}]
  - mutations: [{apply: "Object{data: {'b': object.data.b + 'b'}}"}]
  object: {data: {a: "", b: ""}}
  code: 201
  fields: {/data: {a: aa, b: b}}
- name: ordered
  differs: kube-apiserver runs policies in a random order
  policies:
  - reinvocationPolicy: IfNeeded
    mutations: [{apply: "Object{data: {'order': object.data.order + 'a'}}"}]
  - mutations: [{apply: "Object{data: {'order': object.data.order + 'b'}}"}]
  - validations: [{expression: "object.data.order.endsWith('a')"}]
  object: {data: {order: ""}}
  code: 201
  fields: {/data/order: aba}
- name: mutation-params
  policies:
  - paramKind: {apiVersion: v1, kind: ConfigMap}
    matchConditions: [{name: a, expression: "params.data.max != '9'"}]
    mutations: [{apply: "Object{data: {params.metadata.name: params.data.max}}"}]
  binding: {paramRef: {selector: {matchLabels: {limit: "true"}}, parameterNotFoundAction: Deny}}
  code: 201
  fields: {/data: {low: "3"}}
- name: mutated-version
  differs: kube-apiserver cannot convert the result to the version of the request
  policies:
  - rule: {apiGroups: [autoscaling], apiVersions: [v2]}
    mutations: [{patch: "[JSONPatch{op: 'add', path: '/spec/minReplicas', value: 2}]"}]
  path: /apis/autoscaling/v1/namespaces/shop/horizontalpodautoscalers
  object:
    spec:
      maxReplicas: 2
      targetCPUUtilizationPercentage: 7
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}
  code: 201
  fields: {/spec/minReplicas: 2, /spec/targetCPUUtilizationPercentage: 7}
