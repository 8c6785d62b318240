#!/usr/bin/env node
// Builds the project, and replaces the committed report of the public TypeScript API with that of the build.
import { cpSync, rmSync } from 'node:fs';
import { bootstrap } from './bootstrap.mjs';

await bootstrap();
const committed = new URL('../tests/api-report', import.meta.url);
rmSync(committed, { recursive: true, force: true });
cpSync(new URL('../dist/api', import.meta.url), committed, { recursive: true });
