/** The TypeScript clients of a built checkout, so that every build is driven by its own. `root` is its directory. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Clock } from '../../../../src/base/index.js';
import type * as Api from '../../../../src/client/api/index.js';
import type * as Direct from '../../../../src/client/direct/index.js';
import type * as Transport from '../../../../src/protocol/transport/index.js';

export const modulePathIn = (root: string, folder: string): string => join(root, 'dist', 'src', folder, 'index.js');

/** Imports a folder of `src`. */
export const importFrom = <Module>(root: string, folder: string): Promise<Module> =>
  import(pathToFileURL(modulePathIn(root, folder)).href);

export async function connectBusOf(root: string, servers: readonly string[]): Promise<Transport.Bus> {
  const { connectNats } = await importFrom<typeof Transport>(root, 'protocol/transport');
  return connectNats({ servers, name: 'load' }, ['client']);
}

/** An application's client uses only the public subjects, and the direct client sends to leaders. Both close the bus. */
export async function connectClientOf(
  root: string,
  kind: 'application' | 'direct',
  bus: Transport.Bus,
  timing: { readonly timeoutMs: number; readonly clock?: Clock },
) {
  const options = { ...timing, ownsBus: true };
  return kind === 'direct'
    ? (await importFrom<typeof Direct>(root, 'client/direct')).connectClient(bus, { ...options, cluster: 'test' })
    : (await importFrom<typeof Api>(root, 'client/api')).connectRequests(bus, { ...options, prefix: 'kv' });
}
