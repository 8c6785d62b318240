export { decodeText, type Encoding, encodings } from './encodings.js';
export { listed, shortList } from './lists.js';
export { parseNodeId, parseWeight, parseZone } from './nodes.js';
export {
  counted,
  formatAge,
  formatBytes,
  formatCount,
  formatSize,
  formatTime,
  parseCount,
  parseDuration,
  parseSize,
  parseTime,
  percent,
} from './quantities.js';
export { shellWord } from './shell.js';
export { parseSwitch, switchIn } from './switches.js';
