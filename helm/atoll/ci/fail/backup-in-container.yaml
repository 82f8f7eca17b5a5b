# expect: location
backup: {enabled: true, location: /tmp/backups}
