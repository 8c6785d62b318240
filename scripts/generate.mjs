#!/usr/bin/env node
// `npm run generate`: builds the project, and renews every committed file that is derived from the sources.
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { bootstrap } from './bootstrap.mjs';

const inCheckout = (path) => new URL(`../${path}`, import.meta.url);

await bootstrap();
const { withOperationTables } = await import('../dist/src/protocol/operations/index.js');
const { configJsonSchema, withSettingsTables } = await import('../dist/src/protocol/config/index.js');

const apiPage = inCheckout('docs/api.md');
writeFileSync(apiPage, withOperationTables(readFileSync(apiPage, 'utf8')));

const settingsPage = inCheckout('docs/settings.md');
writeFileSync(settingsPage, withSettingsTables(readFileSync(settingsPage, 'utf8')));

writeFileSync(inCheckout('docs/cluster.config.schema.json'), `${JSON.stringify(configJsonSchema(), null, 2)}\n`);

const apiReport = inCheckout('tests/fixtures/api-report');
rmSync(apiReport, { recursive: true, force: true });
cpSync(inCheckout('dist/api'), apiReport, { recursive: true });
