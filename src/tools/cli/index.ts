export { Context, type Dependencies } from './frame/context.js';
export { run } from './run.js';
