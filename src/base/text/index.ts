export { decodeText, type Encoding, encodings } from './encodings.js';
export { listed, shortList } from './lists.js';
export { parseNodeId, parseWeight, parseZone } from './nodes.js';
export { counted, formatAge, formatCount, parseCount, parseDuration, parseId, percent } from './quantities.js';
export { shellWord } from './shell.js';
export { formatBytes, formatSize, parseByteRate, parseSize } from './sizes.js';
export { parseSwitch, switchIn } from './switches.js';
export { formatTime, parseLatestTime } from './times.js';
