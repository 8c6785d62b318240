#!/usr/bin/env node
// Generates the operation tables in docs/api.md from the compiled descriptions in src/protocol/operations.
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const build = join(root, process.env.RINGRAFT_BUILD ?? 'dist');
const { withOperationTables } = await import(
  pathToFileURL(join(build, 'src', 'protocol', 'operations', 'index.js')).href
);
const page = join(root, 'docs', 'api.md');
writeFileSync(page, withOperationTables(readFileSync(page, 'utf8')));
