/** A self-contained HTML page with a violation's timeline and every operation as it was recorded. */
import { pluralize } from '../../../../src/base/text/index.js';
import {
  describeCall,
  describeOutcome,
  formatSeconds,
  type HistoryViolation,
  type RecordedOperation,
} from '../../../../src/tools/checker/index.js';
import { element, escapeMarkup } from './markup.js';

const style = `
body { margin: 0; background: #f3f4f6; color: #1f2937; font: 15px/1.5 'Helvetica Neue', Arial, sans-serif; }
main { max-width: 1200px; margin: 0 auto; padding: 24px; }
h1 { font-size: 20px; margin: 0 0 4px; }
p { color: #6b7280; margin: 0 0 16px; }
figure { margin: 0 0 24px; background: #fff; border: 1px solid #e5e7eb; border-radius: 8px; overflow-x: auto; }
figure svg { display: block; }
table { border-collapse: collapse; background: #fff; border: 1px solid #e5e7eb; width: 100%; font-size: 13px; }
th, td { text-align: left; padding: 6px 10px; border-top: 1px solid #e5e7eb; vertical-align: top; }
td.value { font-family: Menlo, Consolas, monospace; word-break: break-all; }
td.number { text-align: right; white-space: nowrap; font-variant-numeric: tabular-nums; }
tr.culprit td { background: #fef2f2; }
pre { background: #fff; border: 1px solid #e5e7eb; padding: 12px; overflow-x: auto; font-size: 12px; }
`;

export function renderViolationPage(violation: HistoryViolation, svg: string): string {
  const { workload, key, description, operations, culprit } = violation;
  const rows = operations.map((operation) => rowOf(operation, operation === culprit)).join('\n');
  const rawLines = operations.map((operation) => JSON.stringify(operation)).join('\n');
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeMarkup(`${workload}: ${description}`)}</title>
<style>${style}</style>
</head>
<body>
<main>
<h1>${escapeMarkup(description)}</h1>
<p>${escapeMarkup(`Workload ${workload}, key ${key}, ${pluralize(operations.length, 'operation')}.`)}</p>
<figure>${svg}</figure>
<table>
<thead><tr><th>client</th><th>called</th><th>returned</th><th>call</th><th>outcome</th><th>revision</th></tr></thead>
<tbody>
${rows}
</tbody>
</table>
<p>As recorded:</p>
<pre>${rawLines.split('\n').map(escapeMarkup).join('\n')}</pre>
</main>
</body>
</html>
`;
}

function rowOf({ client, call, outcome, startMs, endMs }: RecordedOperation, isCulprit: boolean): string {
  const cell = (text: string, className: string): string =>
    element('td', { class: className }, escapeMarkup(text) || ' ');
  const value = 'value' in call ? call.value : '';
  const readValue = outcome.kind === 'ok' && call.op === 'get' ? (outcome.value ?? 'absent') : '';
  const cells = [
    cell(client, 'name'),
    cell(formatSeconds(startMs), 'number'),
    cell(outcome.kind === 'unknown' ? `gave up ${formatSeconds(endMs)}` : formatSeconds(endMs), 'number'),
    cell(`${describeCall(call)}${value.length > 28 ? ` = ${value}` : ''}`, 'value'),
    cell(`${describeOutcome(call, outcome)}${readValue.length > 28 ? ` = ${readValue}` : ''}`, 'value'),
    cell('revision' in outcome ? String(outcome.revision) : '', 'number'),
  ].join('');
  return element('tr', isCulprit ? { class: 'culprit' } : {}, cells);
}
