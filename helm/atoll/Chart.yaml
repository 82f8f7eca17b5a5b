apiVersion: v2
name: atoll
description: An always-writeable, eventually consistent key-value store after Amazon's Dynamo
type: application
version: 0.11.0
# The version of the services, and the default image tag. A test checks that it matches the workspace version.
appVersion: 0.11.0
# Native sidecars are on by default since 1.29, the preStop `sleep` action since 1.30.
kubeVersion: ">=1.30.0-0"
home: https://atoll.example/source
sources:
  - https://atoll.example/source
keywords: [database, key-value, dynamo, eventual-consistency]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: database
