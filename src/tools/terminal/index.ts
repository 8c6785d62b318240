export { type Colors, colorsFor } from './colors.js';
export { exitCodeOf, exitCodes } from './exit-codes.js';
export { guardOfPath, unguarded, withGuardedTerminals } from './guard.js';
export { type Io, JoinedWrites, readAll, write } from './io.js';
export { GrowingList, json, jsonLine } from './json.js';
export { type Gauge, type Progress, startGauge, startProgress } from './progress.js';
export { type Column, GrowingTable, type Row, table } from './table.js';
export { inLines, inOneLine, onTerminal, valueInLines } from './visible-text.js';
export { refreshMs, repeat } from './watch.js';
