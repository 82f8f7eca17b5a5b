// The settings that create-next-app writes, without those for Tailwind.

export default { cacheComponents: true, partialPrefetching: true };
