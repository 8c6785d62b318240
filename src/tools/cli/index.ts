export type { CliDependencies } from './frame/context.js';
export { run } from './run.js';
