# expect: memtable_bytes must be a number of bytes
storage:
  config: {store: {memtable_bytes: 128Mi}}
