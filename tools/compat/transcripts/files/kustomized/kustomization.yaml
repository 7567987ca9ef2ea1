configMapGenerator: [{name: kustom, literals: [a=b]}]
commonAnnotations: {by: kustomize}
