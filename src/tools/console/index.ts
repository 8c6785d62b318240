export type { ConsoleDeps, HotKeysReport } from './deps.js';
export { startConsole } from './server.js';
