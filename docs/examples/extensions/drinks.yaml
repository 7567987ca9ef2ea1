# A custom kind with two versions, which convert.py converts. Replace CA_BUNDLE with the certificate
# in base64. See docs/guides/extensions.md.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: drinks.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Drink, plural: drinks}
  versions:
  - {name: v1, served: true, storage: true,
     schema: {openAPIV3Schema: {type: object, properties: {cost: {type: integer}}}}}
  - {name: v2, served: true, storage: false,
     schema: {openAPIV3Schema: {type: object, properties: {price: {type: integer}}}}}
  conversion:
    strategy: Webhook
    webhook:
      conversionReviewVersions: [v1]
      clientConfig: {url: "https://127.0.0.1:9444/", caBundle: CA_BUNDLE}
