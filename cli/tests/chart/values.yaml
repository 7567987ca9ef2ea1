replicas: 1
greeting: ahoy
