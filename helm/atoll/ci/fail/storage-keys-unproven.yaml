# expect: storage.config: auth.mode is keys, and hosts do not authenticate each other
peerAuth: {enabled: false}
storage: {config: {auth: {mode: keys, keys_file: /etc/atoll/auth}}}
