# Routers require API keys; traffic between hosts relies on network isolation.
peerAuth: {enabled: false}
