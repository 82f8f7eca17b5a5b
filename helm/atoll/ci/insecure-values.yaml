# Relies on network isolation alone.
auth: {enabled: false}
peerAuth: {enabled: false}
failover: {enabled: false}
backup: {enabled: true, existingClaim: backups, keepDays: 0, timeZone: Europe/Paris, podLabels: {azure.workload.identity/use: true}, podAnnotations: {sidecar.istio.io/inject: false}, extraArgs: [--renew-within=7]}
