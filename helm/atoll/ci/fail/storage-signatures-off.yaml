# expect: storage.config: auth.mode is keys, and hosts do not authenticate each other
storage: {config: {peer_auth: {mode: none}}}
