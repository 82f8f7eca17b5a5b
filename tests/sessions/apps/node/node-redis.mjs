import { RedisStore } from "connect-redis";
import { createClient } from "redis";
import { serve } from "./app.mjs";

const url = process.env.REDIS_URL;
const client = await createClient({ url }).on("error", console.error).connect();
serve(new RedisStore({ client }));
