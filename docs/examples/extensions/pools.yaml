# A custom kind with two CEL rules. The rule for ports compares all pairs, so the definition is
# refused as too costly if the list has no bound. See docs/guides/extensions.md.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: pools.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Pool, plural: pools}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [min, max]
            x-kubernetes-validations:
            - {rule: self.min <= self.max, message: min must not exceed max}
            properties:
              min: {type: integer}
              max: {type: integer}
              ports:
                type: array
                maxItems: 20
                items: {type: integer}
                x-kubernetes-validations:
                - {rule: "self.all(a, self.exists_one(b, a == b))", message: ports must differ}
