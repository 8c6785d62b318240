export {
  type Asked,
  askedWhere,
  type Conditions,
  parseCondition,
  placesFor,
  placesIn,
  type Where,
} from './conditions.js';
export {
  addsNoElement,
  entriesOf,
  type Indexed,
  isCompared,
  keyOfPlace,
  maxElements,
  maxTextBytes,
  type Places,
  placesOfEntry,
  type Scalar,
  tooManyElementsWords,
  uniqueValuesOf,
} from './entries.js';
export { parseSource, type Source } from './source.js';
