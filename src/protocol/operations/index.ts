export * from './catalogue.js';
export { withOperationTables } from './tables.js';
