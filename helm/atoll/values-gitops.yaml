# Renders the chart as for Argo CD, even if Helm has access to the cluster. Put your own values after this file: a render
# fails until they name the number of hosts and the Secrets. README.md, "GitOps", shows how to create those.
gitops:
  enabled: true
# replicaCount: 3
# clusterSecret: {existingSecret: atoll-secret}
# auth: {existingSecret: atoll-api-keys}
# peerAuth: {existingSecret: atoll-peer-keys}
# tls: {enabled: true, existingSecret: atoll-certificate}
