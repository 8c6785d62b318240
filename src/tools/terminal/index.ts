/** Tables, colours and progress output. */
export { type Colors, colorsFor } from './colors.js';
export { exitCodeOf, exitCodes } from './exit-codes.js';
export { escaperForPath, unguardedStream, withGuardedTerminals } from './guard.js';
export { CoalescingWriter, type Io, readAll, write } from './io.js';
export { json, jsonLine, StreamingJsonArray } from './json.js';
export { type Gauge, type ProgressReporter, startProgress, startProgressGauge } from './progress.js';
export { StreamingTable, type TerminalColumn, type TerminalRow, table } from './table.js';
export { escapeKeepingLines, escapeToOneLine, escapeValue } from './visible-text.js';
export { refreshMs, refreshUntilInterrupted } from './watch.js';
