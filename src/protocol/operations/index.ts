/** The catalogue of single-key operations, and the table of their options. */
export * from './catalogue.js';
export { keepsLifetimesHeader, unmetRequirementOf, usesLeases } from './level-requirements.js';
export * from './request-options.js';
export { withOperationTables } from './tables.js';
