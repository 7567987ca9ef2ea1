apiVersion: v2
name: hello
description: The built-in image as a chart.
version: 0.1.0
appVersion: "1"
