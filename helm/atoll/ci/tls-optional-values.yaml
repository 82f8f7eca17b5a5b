# A rolling migration to TLS.
tls: {enabled: true, optional: true, existingSecret: atoll-tls, metrics: true}
metrics: {podMonitor: {enabled: true}}
