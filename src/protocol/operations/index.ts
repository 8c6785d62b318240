/** The catalogue of single-key operations, and the table of their options. */
export * from './catalogue.js';
export * from './request-options.js';
export { withOperationTables } from './tables.js';
