/** Goal: docs/deployment.md and the JSON Schema say what the code does. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { configJsonSchema } from '../../../../src/protocol/config/index.js';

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
