# expect: ports.router and ports.redis are both 7702
ports: {router: 7702}
redis: {enabled: true}
