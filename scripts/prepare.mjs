// The `prepare` hook of `npm install` and `npm ci`. It builds the project if the build is outdated.
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { prepare } from './bootstrap.mjs';
import { replaceUnshippedLinks } from './build/shipped-links.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
/** For a git URL, npm runs an install with this variable in a temporary clone, and then packs the clone. */
const isNpmsClone = process.env._PACOTE_NO_PREPARE_ !== undefined && basename(root).startsWith('git-clone');
const isGlobal = process.env.npm_config_global === 'true' || process.env.npm_config_location === 'global';

await prepare({ needsBuild: isNpmsClone || isGlobal });
if (isNpmsClone) replaceUnshippedLinks(root);
