/** Goal: docs/deployment.md, docs/settings.md and the JSON Schema say what the code does. */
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
  t.deepEqual(paths.filter((path) => !isListed(path)), []);
  t.regex(page, /^\| `raft\.leaseMs` \| duration, 1 to 600000 \| `110` \| /m);
  t.regex(page, /^\| `nodes\[]\.id` \| text \| required \| /m);
});

test('the JSON Schema describes every setting', (t) => {
  const undescribed = settings(configJsonSchema() as Schema).filter(([, { description }]) => !description);
  t.deepEqual(undescribed, []);
});

test('the settings in docs/deployment.md exist, and have the defaults that it shows', (t) => {
  const [table = ''] = /^\| setting \| default .*?\n\n/ms.exec(read('deployment.md')) ?? [];
  const rows = [...table.matchAll(/^\| `([^`]+)` \| (.+?) \| (.+) \|$/gm)];
  const real = new Map(settings(configJsonSchema() as Schema));
  t.not(rows.length, 0);
  for (const [, path = '', text = ''] of rows) {
    t.true(real.has(path), path);
    const byDefault = real.get(path)?.default;
    if (byDefault === undefined) t.regex(text, /^(none|required)$/, path);
    else t.is(text, `\`${JSON.stringify(byDefault)}\``, path);
  }
});
