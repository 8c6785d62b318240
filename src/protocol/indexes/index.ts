/** Secondary indexes: definitions, extraction of entries from a value, sort order. */
export {
  type IndexConditions,
  type IndexSelection,
  parseCondition,
  parseWhere,
  rangeForConditions,
  rangeForSource,
  type Where,
} from './conditions.js';
export {
  addsNoElement,
  countsForUniqueness,
  entriesOf,
  type IndexedEntries,
  type IndexKeyRange,
  indexedValues,
  isRoundedEntry,
  maxIndexedElements,
  rangeOfEntry,
  type Scalar,
  tieOf,
  tooManyElementsMessage,
  uniqueValuesOf,
  userKeyOfIndexKey,
} from './entries.js';
export {
  compareExactValues,
  type ExactQuery,
  type ExactValue,
  exactValuesOf,
  hasApproximateOperand,
  isExactMatch,
  largeIntegersOf,
} from './exact-matches.js';
export { type IndexSource, parseIndexSource } from './source.js';
