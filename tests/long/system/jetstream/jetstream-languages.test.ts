/**
 * Goal: Go, Python and C programs written for JetStream's key-value buckets run unchanged with ordered buckets of their
 * own, and can use a sharded bucket by setting only the domain.
 * Method: such programs run against a real cluster, and every printed line is checked. The unchanged ones must print the
 * same with real JetStream. A missing language is skipped (tests/support/languages.ts).
 */
import { join } from 'node:path';
import t from '#tap';
import { readyCluster } from '../../../support/cluster.js';
import { freePort } from '../../../support/free-port.js';
import { startJetStream, startRingraft } from '../../../support/jetstream-comparison/servers.js';
import {
  buildDirectory,
  type Command,
  removeBuildDirectory,
  run,
  type Toolchain,
  toolchains,
} from '../../../support/languages.js';

type Language = Toolchain & {
  readonly unchanged: string;
  readonly withDomain?: { readonly source: string; readonly prints: string };
};

t.teardown(removeBuildDirectory);

const languages: Readonly<Record<string, Language>> = {
  Go: {
    ...toolchains.Go,
    unchanged: 'jetstream-go-ordered.go',
    withDomain: {
      source: 'jetstream-go-client.go',
      prints: `a bucket that is not there: nats: bucket not found
making it: nats: bucket nowhere does not exist, and JetStream clients may not create buckets; run kvctl bucket create nowhere --kind ordered, or set jetstreamManagesBuckets in the configuration of the nodes
making one that is there: orders
get: true
get: two chairs, its revision: true, written in 1970
create again: true
update, too late: true
revisions rise: true
delete, too late: true
get: true
create after delete: <nil>
keys: nats: no keys found
keys: [go.a] <nil>
watch: one, then the marker: true
watch: go.a KeyValueDeleteOp
`,
    },
  },
  Python: {
    ...toolchains.Python,
    unchanged: 'jetstream-python-ordered.py',
  },
  C: {
    ...toolchains.C,
    unchanged: 'jetstream-c-ordered.c',
    withDomain: {
      source: 'jetstream-c-client.c',
      prints: `a bucket that is not there: Not Found
a bucket: OK
get: Not Found
create: OK
create again: Error
get: OK
two chairs, its revision: 1
update: OK
update, too late: Error
delete: OK
get: Not Found
create after delete: OK
purge: OK
put: OK
keys: OK
1 key: c.a
watch: OK
c.a is one
delete: OK
c.a is deleted: 1
`,
    },
  },
};

/** The output of the unchanged program in every language. Revision 1 has left the history, and 2 is that of another key. */
const unchangedPrints = `status: 5 values, history 3, TTL 3600 s
revision: 3 PUT chairs [2]
revision: 1 not found
revision: 2 not found
history: 3 PUT chairs [2]
history: 4 PUT chairs [3]
history: 5 PUT chairs [4]
history: 2 PUT lamps [7]
history: 6 DEL lamps []
key: chairs
initial: 5 PUT chairs [4]
initial: 6 DEL lamps []
change: 7 PUT lamps [8]
change: 8 PURGE chairs []
without markers: 3 values
bucket: not found
`;

const commandOf = ({ build }: Language, source: string): Promise<Command> =>
  build(join(process.cwd(), 'tests', 'long', 'system', 'jetstream', source), join(buildDirectory, `${source}.out`));

t.test('unchanged programs', async (t) => {
  const [jetStream, ringraft] = [await startJetStream(t), await startRingraft(t)];
  for (const [name, language] of Object.entries(languages)) {
    await t.test(`a program in ${name} prints what it prints with JetStream`, { skip: language.lacking }, async (t) => {
      const command = await commandOf(language, language.unchanged);
      t.equal(await run([...command, jetStream.url]), unchangedPrints, 'JetStream');
      t.equal(await run([...command, ringraft.url]), unchangedPrints, 'Ringraft');
    });
  }
});

t.test('programs that are given the domain', async (t) => {
  const leaf = `127.0.0.1:${await freePort()}`;
  const buckets = [{ name: 'orders', id: 1 }];
  const settings = { jetstreamDomain: 'ringraft', jetstreamLeafServers: [`nats://${leaf}`], buckets };
  const cluster = await readyCluster(t, { shards: 2, natsConfig: `leafnodes { listen: "${leaf}" }`, settings });
  for (const [name, language] of Object.entries(languages)) {
    const { withDomain } = language;
    if (withDomain === undefined) continue;
    await t.test(`a program in ${name} uses a sharded bucket`, { skip: language.lacking }, async (t) => {
      t.equal(await run([...(await commandOf(language, withDomain.source)), cluster.nats.url]), withDomain.prints);
    });
  }
});
