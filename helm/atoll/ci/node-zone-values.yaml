# Kubernetes before 1.35: each pod looks up its node's zone. The chart generates the certificates.
zone: {source: node}
tls: {enabled: true}
storage: {resources: {limits: {memory: 768Mi}}}
router: {auditLog: false, connectionsPerAddress: 4096, requestRatePerAddress: 5000, resources: {limits: {memory: 2Gi}}}
