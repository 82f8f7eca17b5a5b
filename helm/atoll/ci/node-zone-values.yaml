# Kubernetes before 1.35: each pod asks for its node's zone. Certificates as the chart makes them.
zone: {source: node}
tls: {enabled: true}
storage: {resources: {limits: {memory: 768Mi}}}
router: {auditLog: false, connectionsPerAddress: 4096, requestRatePerAddress: 5000, resources: {limits: {memory: 2Gi}}}
