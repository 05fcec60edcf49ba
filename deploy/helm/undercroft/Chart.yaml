apiVersion: v2
name: undercroft
description: A store for objects and tables, with the APIs of S3 and DynamoDB
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
