# Hosts authenticate by certificate only, and storage nodes still require API keys from clients.
tls: {enabled: true, existingSecret: atoll-tls}
peerAuth: {enabled: false}
networkPolicy: {directSelectors: [{podSelector: {matchLabels: {app: cart}}}]}
