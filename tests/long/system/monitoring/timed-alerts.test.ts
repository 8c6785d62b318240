/**
 * Goal: the shipped alerts on expiry, backups, NATS, overload and the state of a node fire when they should, and not before.
 * Method: the metrics of a node, as the product prints them, go through `promtool test rules`, whose clock begins in 1970.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { metricsText } from '../../../../src/protocol/metrics/index.js';
import type { CredentialKind, NodeStatus, StrayNode } from '../../../../src/protocol/wire/index.js';
import { aNode } from '../../../support/builders/statuses.js';
import { findProgram } from '../../../support/deployment/prometheus.js';

const promtool = findProgram('promtool');
const skip = promtool === undefined ? 'there is no Prometheus here' : false;
const hourMs = 3_600_000;

const expiring = (kind: CredentialKind, hours: number): Partial<NodeStatus> => ({
  credentials: {
    expiries: [{ kind, source: 'a "file"', subject: 'CN=a', expiresAtMs: hours * hourMs, leftMs: 0 }],
    unreadable: [],
  },
});

const stray = (state: StrayNode['state'], hasMajority: boolean): Partial<NodeStatus> => ({
  strays: [{ node: aNode('n1', []).nodeId, clusterId: 'none', state, hasMajority }],
});

const nats = { server: 's1', brokenServers: [], brokenRoutes: [] };
const cutOff = { role: 'withdrawn', cutOffFrom: [aNode('n3', []).nodeId] } as const;
const unreadable = { credentials: { expiries: [], unreadable: [{ source: 'ca.pem', reason: 'gone' }] } };
const backedUp = { lastBackup: { kind: 'backup', location: '/b/', takenAtMs: hourMs, ageMs: 0 } } as const;

/** The alert, the status of two nodes, an hour at which it is silent, and one at which it fires. */
const cases: readonly (readonly [string, Partial<NodeStatus>, number, number])[] = [
  ['RingraftCertificateExpires', expiring('server', 30 * 24 + 2), 1, 3],
  ['RingraftLoginExpires', expiring('login', 30 * 24 + 2), 1, 3],
  ['RingraftExpiryImminent', expiring('ca', 3 * 24 + 2), 1, 3],
  ['RingraftExpiryImminent', expiring('login', 3 * 24 + 2), 1, 3],
  ['RingraftCredentialUnreadable', unreadable, 0, 1],
  ['RingraftStrayNodes', stray('withdrawn', false), 0, 1],
  ['RingraftStrayServes', stray('serving', false), 0, 1],
  ['RingraftTwoClusters', stray('serving', true), 0, 1],
  ['RingraftSubjectsShared', { subjectConflicts: [{ cluster: 'b', subjects: 'kv.>', state: 'shared' }] }, 0, 1],
  ['RingraftSubjectsWithheld', { subjectConflicts: [{ cluster: 'b', subjects: 'kv.>', state: 'withheld' }] }, 0, 1],
  ['RingraftNatsServerBroken', { nats: { ...nats, brokenServers: [{ server: 's"2', state: 'slow' }] } }, 0.15, 0.25],
  ['RingraftNatsRouteBroken', { nats: { ...nats, brokenRoutes: [{ from: 's1', to: 's2' }] } }, 0.15, 0.25],
  ['RingraftNatsRouteBroken', { nats, reception: cutOff }, 0.15, 0.25],
  ['RingraftOverloaded', { counters: { apiOverloaded: 1 } }, 0, 0.25],
  ['RingraftNotServing', { unserved: [{ cause: 'denied', text: 'kv.>' }] }, 0, 0.25],
  ['RingraftNotServing', { leafProblem: 'no port' }, 0, 0.25],
  ['RingraftClockWrong', { counters: { clockErrorMs: -9000 } }, 0, 0.25],
  ['RingraftMemoryFull', { counters: { memoryFull: 1 } }, 0, 0.25],
  ['RingraftDataDamaged', { counters: { damagedStateKept: 1 } }, 0, 0.25],
  ['RingraftDataDamaged', { counters: { damagedReplicasRebuilt: 2 } }, 2, 0.25],
  ['RingraftBackupOld', backedUp, 26, 28],
  ['RingraftNoBackup', { lastBackup: null }, 25, 28],
];

t.test('each time-based alert starts firing at its hour', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-alerts-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const firing = 'count by (alertname) (ALERTS{alertstate="firing", alertname=~"NAME"})';
  for (const [alert, fields, silentHour, firingHour] of cases) {
    const text = await metricsText([aNode('n1', [], fields), aNode('n2', [], fields)]);
    const series = [
      ...text.matchAll(
        /^(ringraft_\w*(?:expiry|backup|stray|subject|credential|nats|overloaded|unserved|clock|memory_full|damaged)\w*\{.*\}) (\S+)$/gm,
      ),
    ];
    const expr = `${firing.replace('NAME', alert.includes('Backup') ? '.*Backup.*' : alert)} > bool 0`;
    const rulesTest = {
      rule_files: [join(packageRoot(), 'scripts', 'deploy', 'prometheus', 'alerts.yml')],
      evaluation_interval: '4m',
      tests: [
        {
          interval: '4m',
          input_series: series.map(([, name, value]) => ({ series: name, values: `${value}+0x450` })),
          promql_expr_test: [
            { expr, eval_time: `${60 * silentHour}m`, exp_samples: [] },
            { expr, eval_time: `${60 * firingHour}m`, exp_samples: [{ labels: `{alertname="${alert}"}`, value: 1 }] },
          ],
        },
      ],
    };
    // JSON is YAML.
    writeFileSync(join(directory, 'test.yml'), JSON.stringify(rulesTest));
    const { status, stdout, stderr } = spawnSync(promtool as string, ['test', 'rules', 'test.yml'], { cwd: directory });
    t.equal(status, 0, alert, { said: `${stdout}${stderr}` });
  }
});

t.test('an archive that stops alerts within minutes, and backups at intervals do not', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-alerts-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  /** The time of the last backup at each minute. */
  const timesByCluster: Readonly<Record<string, (minute: number) => number>> = {
    running: (minute) => minute,
    stopped: (minute) => Math.min(minute, 60),
    resumed: (minute) => (minute < 120 ? Math.min(minute, 60) : minute),
    'every five minutes, then not': (minute) => Math.min(minute - (minute % 5), 60),
    hourly: (minute) => minute - (minute % 60),
    never: () => 0,
  };
  const expr = 'count by (cluster) (ALERTS{alertstate="firing", alertname="RingraftArchiveStopped"})';
  const firingAt = (minute: number, clusters: readonly string[]) => ({
    expr,
    eval_time: `${minute}m`,
    exp_samples: clusters.map((cluster) => ({ labels: `{cluster="${cluster}"}`, value: 1 })),
  });
  const rulesTest = {
    rule_files: [join(packageRoot(), 'scripts', 'deploy', 'prometheus', 'alerts.yml')],
    tests: [
      {
        interval: '1m',
        input_series: Object.entries(timesByCluster).map(([cluster, timeAt]) => ({
          series: `ringraft_last_backup_timestamp_seconds{cluster="${cluster}",node="n1"}`,
          values: Array.from({ length: 301 }, (_, minute) => 60 * timeAt(minute)).join(' '),
        })),
        promql_expr_test: [firingAt(70, []), firingAt(80, ['stopped', 'resumed']), firingAt(300, ['stopped'])],
      },
    ],
  };
  writeFileSync(join(directory, 'test.yml'), JSON.stringify(rulesTest));
  const { status, stdout, stderr } = spawnSync(promtool as string, ['test', 'rules', 'test.yml'], { cwd: directory });
  t.equal(status, 0, 'the alert fires', { said: `${stdout}${stderr}` });
});
