# expect: service.port and ports.redis are both 7702
service: {port: 7702}
redis: {enabled: true}
