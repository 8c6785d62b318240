/** Deep copies of collections of plain data, for runs in which disks are rolled back. */

type Collection = Map<unknown, unknown> | Set<unknown> | unknown[];

function refill(collection: Collection, copy: Collection): void {
  if (Array.isArray(collection)) {
    collection.splice(0, collection.length, ...copy);
    return;
  }
  collection.clear();
  for (const [key, value] of copy.entries()) {
    if (collection instanceof Map) collection.set(key, value);
    else collection.add(value);
  }
}

function deepCopy<T>(value: T): T {
  if (typeof value !== 'object' || value === null) return value;
  if (Buffer.isBuffer(value)) return Buffer.from(value) as T;
  if (Array.isArray(value)) return value.map(deepCopy) as T;
  if (value instanceof Set) return new Set(value) as T;
  const entries = [...(value instanceof Map ? value : Object.entries(value))].map(
    ([key, member]) => [key, deepCopy(member)] as const,
  );
  return (value instanceof Map ? new Map(entries) : Object.fromEntries(entries)) as T;
}

/** Returns a function that writes the present contents of the collections into `targets`, any number of times. */
export function imageOf(collections: readonly Collection[], targets = collections): () => void {
  const snapshots = deepCopy(collections);
  return () => {
    for (const [index, collection] of targets.entries()) refill(collection, deepCopy(snapshots[index] as Collection));
  };
}
