// The `prepare` hook of `npm install` and `npm ci`. It builds the project if the build is outdated.
import { prepare } from './bootstrap.mjs';

await prepare();
