/** Parsing and formatting of human-readable quantities and names. */
export { decodeText, type Encoding, encodings, tryDecodeText } from './encodings.js';
export { formatList, formatShortList } from './lists.js';
export { parseNodeId, parseWeight, parseZone } from './nodes.js';
export {
  formatAge,
  formatCount,
  formatPercent,
  parseCount,
  parseDuration,
  parseNumericId,
  pluralize,
} from './quantities.js';
export { shellQuote } from './shell.js';
export { formatBytes, formatExactSize, parseByteRate, parseSize } from './sizes.js';
export { parseSwitch, tryParseSwitch } from './switches.js';
export { formatTime, parseUpperBoundTime } from './times.js';
