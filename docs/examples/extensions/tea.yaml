# An object of drinks.yaml in its old version.
apiVersion: example.com/v1
kind: Drink
metadata: {name: tea}
cost: 3
