export type { ConsoleDeps, HotKeysReport } from './parts.js';
export { type RunningConsole, startConsole } from './server.js';
