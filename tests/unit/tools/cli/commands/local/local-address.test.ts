/** Goal: `kvctl up` prefers the right ports. Method: the choice alone, so that no test touches port 4222. */
import test from '#ava';
import {
  addressNotes,
  defaultPortOf,
  type PortChoice,
  preferredPorts,
} from '../../../../../../src/tools/cli/commands/local/local-address.js';
import type { Context } from '../../../../../../src/tools/cli/frame/context.js';
import type { LocalState } from '../../../../../../src/tools/local-cluster/index.js';

test('a new cluster tries 4222, unless its state directory is named or the environment has another port', (t) => {
  const portWith = (args: object, env: object): number => defaultPortOf({ args, io: { env } } as Context);
  t.is(portWith({}, {}), 4222);
  t.is(portWith({ stateDir: 'state' }, {}), 0);
  t.is(portWith({}, { RINGRAFT_DEFAULT_PORT: '0' }), 0);
  t.is(portWith({}, { RINGRAFT_DEFAULT_PORT: '5222' }), 5222);
});

test('--port precedes a newly configured port, the last ports and the default', (t) => {
  const savedAddress = { servers: ['nats://127.0.0.1:5000'], leafServers: ['nats://127.0.0.1:5001'] };
  const portsFor = (choice: Partial<PortChoice>) =>
    preferredPorts({ port: undefined, firstPort: 4222, savedAddress: undefined, configuredPort: undefined, ...choice });
  t.deepEqual(portsFor({}), { client: [4222], leaf: [] });
  t.deepEqual(portsFor({ savedAddress }), { client: [5000], leaf: [5001] });
  t.deepEqual(portsFor({ savedAddress, port: 6000 }), { client: [6000], leaf: [5001] });
  t.deepEqual(portsFor({ savedAddress, port: 0 }), { client: [], leaf: [] });
  t.deepEqual(portsFor({ port: 0, configuredPort: 4222 }), { client: [], leaf: [] });
  t.deepEqual(portsFor({ savedAddress, configuredPort: 7000 }), { client: [7000], leaf: [] });
  t.deepEqual(
    portsFor({ savedAddress: { ...savedAddress, configuredPort: 7000 }, configuredPort: 7000 }).client,
    [5000],
  );
});

test('a cluster that had a nats-server for each node is told that it now has one, and how to get them back', (t) => {
  const urls = ['nats://127.0.0.1:5000', 'nats://127.0.0.1:5002'];
  const notesAfter = (servers: readonly string[]): string => {
    const savedAddress = { servers, leafServers: [] };
    const state = { brokers: [{ url: urls[0] }] } as unknown as LocalState;
    return addressNotes({ port: undefined, firstPort: 0, savedAddress, configuredPort: undefined }, state, '/s').join();
  };
  t.regex(notesAfter(urls), /now share one nats-server.*kvctl up --topology clustered/);
  t.is(notesAfter(urls.slice(0, 1)), '');
});
