# expect: regions.us: https needs existingSecret
regions: {us: {routers: ["https://atoll.us.example:7700"]}}
