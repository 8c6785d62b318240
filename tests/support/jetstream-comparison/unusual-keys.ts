/** Writes keys that a client's own validation may or may not let through, and looks for them in a watch and a listing. */
import { connect } from 'nats';
import { hangGuardMs as timeout } from '../hang-guard.js';
import type { ComparedServer } from './servers.js';

const keys = {
  long: 'folder/'.repeat(550),
  at: 'owner.pat@example.org',
  star: 'a.*',
  arrow: 'b.>',
  punctuation: '$a:b+c,"d"#{e}\\',
  unicode: 'größe.鍵',
};
/** It is written last, so it ends the watch. */
const lastKey = 'last';

/** For each kind of key, `served`, `lost`, or the error of its write. */
export async function fatesOfUnusualKeys({ url }: ComparedServer): Promise<Record<string, string>> {
  const nats = await connect({ servers: url });
  try {
    const js = nats.jetstream({ timeout });
    const bucket = await js.views.kv('unusual', { timeout });
    const watch = await bucket.watch();
    const refusals = new Map<string, string>();
    for (const key of Object.values(keys))
      await js.publish(`$KV.unusual.${key}`, 'v').catch((error: Error) => refusals.set(key, error.message));
    await bucket.put(lastKey, 'v');
    const [watched, listed] = [new Set<string>(), new Set<string>()];
    for await (const { key } of watch) if (watched.add(key).has(lastKey)) break;
    for await (const key of await bucket.keys()) listed.add(key);
    const fateOf = (key: string) => refusals.get(key) ?? (watched.has(key) && listed.has(key) ? 'served' : 'lost');
    return Object.fromEntries(Object.entries(keys).map(([kind, key]) => [kind, fateOf(key)]));
  } finally {
    await nats.close();
  }
}

/** The result that Ringraft must give through the server's release. */
export function expectedFates({ version }: ComparedServer): Record<string, string> {
  const firstVersion = version.startsWith('2.11.') ? '2.11.2' : '2.10.28';
  const cutsAtSign = version.localeCompare(firstVersion, 'en', { numeric: true }) < 0;
  return {
    ...Object.fromEntries(Object.keys(keys).map((kind) => [kind, 'served'])),
    ...(cutsAtSign && {
      // The client turns the text into lower case.
      at: 'bad_request: keys and watch could not deliver a key with @, which requires nats-server 2.10.28, 2.11.2 or newer: choose another key, or create it through the nats api',
    }),
  };
}
