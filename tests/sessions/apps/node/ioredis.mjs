import { RedisStore } from "connect-redis-8";
import { Redis } from "ioredis";
import { serve } from "./app.mjs";

const url = process.env.REDIS_URL;
serve(new RedisStore({ client: new Redis(url) }));
