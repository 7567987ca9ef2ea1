apiVersion: v2
name: harbour
description: A deployment, a service, and a hook of each kind.
version: 0.1.0
appVersion: "1"
