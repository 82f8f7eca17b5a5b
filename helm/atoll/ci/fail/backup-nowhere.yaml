# expect: backup.location
backup: {enabled: true}
