# Everything encrypted, with externally managed certificates.
tls: {enabled: true, existingSecret: atoll-tls, metrics: true}
metrics: {podMonitor: {enabled: true}}
membership: {decommissionOnScaleDown: {detect: always}}
networkPolicy: {allowExternal: false}
backup: {enabled: true, location: "s3://backups/atoll", endpoint: "https://s3.example.com", credentialsSecret: s3, caSecret: s3-ca, encryptionSecret: backup-key}
