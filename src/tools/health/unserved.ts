/** The health check for what nodes should serve and do not. Each cause is reported once, however many nodes it concerns. Pure. */
import type { NodeFinding } from './finding.js';
import type { SurveyedNode } from './survey.js';

export function checkUnservedApis(nodes: readonly SurveyedNode[]): readonly NodeFinding[] {
  const reports = nodes.flatMap(({ id, status }) => (status?.unserved ?? []).map(({ text }) => ({ id, text })));
  return [...new Set(reports.map(({ text }) => text))].map((text) => ({
    type: 'apiUnserved',
    severity: 'problem',
    text,
    users: reports.filter((report) => report.text === text).map(({ id }) => id),
  }));
}
