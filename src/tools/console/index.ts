export type { BusyKeys, ConsoleParts } from './parts.js';
export { type RunningConsole, startConsole } from './server.js';
