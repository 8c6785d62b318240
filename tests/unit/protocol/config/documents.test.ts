/** Goal: docs/settings.md and the JSON Schema say what the code does. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { configJsonSchema, withSettingsTables } from '../../../../src/protocol/config/index.js';

type Schema = { properties?: Record<string, Schema>; items?: Schema; default?: unknown; description?: string };

const read = (name: string): string => readFileSync(join(process.cwd(), 'docs', name), 'utf8');

/** Path and schema of every setting. */
function settings(schema: Schema, prefix = ''): readonly (readonly [string, Schema])[] {
  return Object.entries(schema.properties ?? {}).flatMap(([name, inner]) => [
    [`${prefix}${name}`, inner] as const,
    ...settings(inner, `${prefix}${name}.`),
    ...settings(inner.items ?? {}, `${prefix}${name}[].`),
  ]);
}

test('docs/cluster.config.schema.json is what npm run generate writes', (t) => {
  t.deepEqual(JSON.parse(read('cluster.config.schema.json')), JSON.parse(JSON.stringify(configJsonSchema())));
});

test('docs/settings.md is what npm run generate writes, and has every setting', (t) => {
  const page = read('settings.md');
  t.is(page, withSettingsTables(page));
  const paths = settings(configJsonSchema() as Schema).map(([path]) => path);
  const isListed = (path: string) => page.includes(`\n| \`${path}\` |`) || page.includes(`\n## ${path}\n`);
  t.deepEqual(
    paths.filter((path) => !isListed(path)),
    [],
  );
  t.regex(page, /^\| `raft\.leaseMs` \| duration, 1 to 600000 \| `110` \| /m);
  t.regex(page, /^\| `nodes\[]\.id` \| text \| required \| /m);
});

test('the JSON Schema describes every setting', (t) => {
  const undescribed = settings(configJsonSchema() as Schema).filter(([, { description }]) => !description);
  t.deepEqual(undescribed, []);
});

test('every optional setting has a default, or a description that says what its absence means', (t) => {
  const needsNoDefault =
    /^(\$schema|cluster|nodes|memory|jetstream(Domain|LeafServers)|nodes\[\]\.id|buckets\[\]\.(name|id|description|metadata)|nats\.(user|password|token|credentialsFile|nkeySeedFile|tls|tls\.(cert|key)File))$/;
  const unexplained = settings(configJsonSchema() as Schema).filter(
    ([path, schema]) =>
      schema.default === undefined && !/unset/.test(schema.description ?? '') && !needsNoDefault.test(path),
  );
  t.deepEqual(
    unexplained.map(([path]) => path),
    [],
  );
});
