# A network that keeps strangers away itself.
auth: {enabled: false}
peerAuth: {enabled: false}
failover: {enabled: false}
backup: {enabled: true, existingClaim: backups, keepDays: 0}
