export {
  type Conditions,
  type IndexSelection,
  parseCondition,
  parseWhere,
  placesFor,
  placesIn,
  type Where,
} from './conditions.js';
export {
  addsNoElement,
  entriesOf,
  type Indexed,
  indexedValues,
  isCompared,
  keyOfPlace,
  maxElements,
  maxTextBytes,
  type Places,
  placesOfEntry,
  type Scalar,
  tooManyElementsMessage,
  uniqueValuesOf,
} from './entries.js';
export { parseSource, type Source } from './source.js';
