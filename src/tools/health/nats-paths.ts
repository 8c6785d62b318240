/** Merges the nodes' reports on NATS into one finding for each broken server and route. Pure. */
import type { NodeId } from '../../base/index.js';
import type { BrokenRoute, BrokenServer } from '../../protocol/wire/index.js';
import type { NatsFinding } from './finding.js';
import type { SurveyedNode } from './survey.js';

type Reporter = { readonly by: NodeId };
type ServerReport = BrokenServer & Reporter;
/** An inferred route follows from two nodes that do not reach each other, which does not show the direction. */
type RouteReport = BrokenRoute & Reporter & { readonly isInferred: boolean };
type CutOffReport = Reporter & { readonly peer: NodeId; readonly from: string; readonly to: string | undefined };

/** Returns the groups in the order of their keys. */
function groupsOf<Report>(reports: readonly Report[], keyOf: (report: Report) => string) {
  const keys = [...new Set(reports.map(keyOf))].sort();
  return keys.map((key) => reports.filter((report) => keyOf(report) === key) as [Report, ...Report[]]);
}

/** A node that can use only one server probes no routes, but knows which nodes only others reach. */
const cutOffReportsOf = (nodes: readonly SurveyedNode[]): readonly CutOffReport[] =>
  nodes.flatMap(({ id: by, status }) =>
    (status?.reception?.cutOffFrom ?? []).flatMap((peer) => {
      const from = status?.nats?.server;
      const to = nodes.find(({ id }) => id === peer)?.status?.nats?.server;
      return from === undefined || from === to ? [] : [{ by, peer, from, to }];
    }),
  );

export function checkNatsPaths(nodes: readonly SurveyedNode[]): readonly NatsFinding[] {
  const paths = nodes.flatMap(({ id: by, status }) => (status?.nats === undefined ? [] : [{ ...status.nats, by }]));
  const cutOffs = cutOffReportsOf(nodes);
  const servers = paths.flatMap(({ by, brokenServers }) => brokenServers.map((it): ServerReport => ({ ...it, by })));
  const routes: readonly RouteReport[] = [
    ...paths.flatMap(({ by, brokenRoutes }) => brokenRoutes.map((route) => ({ ...route, by, isInferred: false }))),
    ...cutOffs.flatMap(({ by, from, to }) => (to === undefined ? [] : [{ by, from, to, isInferred: true }])),
  ];
  const unexplainedCutOffs = cutOffs.filter(({ from }) => !routes.some((it) => it.from === from || it.to === from));
  const commonFieldsOf = (reports: readonly Reporter[]) => {
    const reporters = [...new Set(reports.map(({ by }) => by))];
    return { severity: 'warning', onlySeenBy: reporters.length < nodes.length ? reporters : undefined } as const;
  };
  return [
    ...groupsOf(servers, ({ server }) => server).map((reports): NatsFinding => {
      const { server, state } = reports.find((report) => report.state === 'unreachable') ?? reports[0];
      return { type: 'natsServerBroken', ...commonFieldsOf(reports), server, state };
    }),
    ...groupsOf(routes, ({ from, to }) => JSON.stringify([from, to].sort())).map((reports): NatsFinding => {
      const [first] = reports;
      const isOneWay = !first.isInferred && reports.every(({ from, isInferred }) => isInferred || from === first.from);
      const [from, to] = isOneWay || first.from < first.to ? [first.from, first.to] : [first.to, first.from];
      return { type: 'natsRouteBroken', ...commonFieldsOf(reports), from, to, isOneWay };
    }),
    ...groupsOf(unexplainedCutOffs, ({ from }) => from).map((reports): NatsFinding => {
      const peers = [...new Set(reports.map(({ peer }) => peer))];
      return { type: 'natsRouteToNodesBroken', ...commonFieldsOf(reports), from: reports[0].from, peers };
    }),
  ];
}
