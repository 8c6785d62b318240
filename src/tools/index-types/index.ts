/** Finds numbers and booleans that an index holds as text, for kvctl and the console. */
export {
  collectSample,
  looksLikeBoolean,
  looksLikeNumber,
  maxSampleKeys,
  refuseMistypedQuery,
  remedy,
  type SampledEntry,
  stringsIn,
} from './mistyped-query.js';
