// ioredis through Sentinel. It stores each line of its input, and prints what it reads back.
import { createInterface } from "node:readline";
import { Redis } from "ioredis";

const sentinels = process.env.ROUTERS.split(",").map((router) => ({ host: router.split(":")[0], port: Number(router.split(":")[1]) }));
const key = process.env.API_KEY;
const secure = key && { password: key, sentinelPassword: key, tls: {}, sentinelTLS: {}, enableTLSForSentinelMode: true };
const client = new Redis({ name: "atoll", sentinels, connectTimeout: 2000, sentinelCommandTimeout: 2000, socketTimeout: 2000, ...secure });
client.on("error", (error) => console.error(String(error)));

for await (const line of createInterface({ input: process.stdin })) {
  console.log(await client.set("ioredis", line).then(() => client.get("ioredis")).catch(String));
}
client.disconnect();
