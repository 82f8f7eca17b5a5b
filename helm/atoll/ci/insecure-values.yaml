# A network that keeps strangers away itself.
auth: {enabled: false}
peerAuth: {enabled: false}
failover: {enabled: false}
