# Relies on network isolation alone.
auth: {enabled: false}
peerAuth: {enabled: false}
failover: {enabled: false}
backup: {enabled: true, existingClaim: backups, keepDays: 0}
