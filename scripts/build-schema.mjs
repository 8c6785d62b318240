#!/usr/bin/env node
// Generates docs/cluster.config.schema.json from the compiled sources. Editors use it to validate configurations.
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const build = join(root, process.env.RINGRAFT_BUILD ?? 'dist');
const { configJsonSchema } = await import(pathToFileURL(join(build, 'src', 'protocol', 'config', 'index.js')).href);
writeFileSync(join(root, 'docs', 'cluster.config.schema.json'), `${JSON.stringify(configJsonSchema(), null, 2)}\n`);
