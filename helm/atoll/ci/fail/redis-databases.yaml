# expect: databases
redis: {enabled: true, databases: []}
