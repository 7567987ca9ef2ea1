replicas: 1
greeting: ahoy
broken: false
