export * from './catalogue.js';
export * from './request-options.js';
export { withOperationTables } from './tables.js';
