// Puts one response into the cache, which shows that the test looks in the right place.

export default async function Page() {
  const response = await fetch(`${process.env.ATOLL_ENDPOINT}/v1/kv/notes/control`, { cache: 'force-cache' });
  return <p>{await response.text()}</p>;
}
