export type { ConsoleDeps, HotKeysReport } from './deps.js';
export { type RunningConsole, startConsole } from './server.js';
