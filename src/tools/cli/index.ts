export { type CliDependencies, Context } from './frame/context.js';
export { run } from './run.js';
