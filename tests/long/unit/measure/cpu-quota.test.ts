/**
 * Goal: the measurements' CPU quota speaks both versions of cgroups. Method: a directory with the files of each. A machine
 * has the `cpu` controller in only one version, which `measure-scale-out.test.ts` uses.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { type CpuController, CpuQuota, findCpuController } from '../../../harness/measure/cluster/cpu-quota.js';

function controllerWith(t: ExecutionContext, file: string, text: string): CpuController | undefined {
  const mountPoint = mkdtempSync(join(tmpdir(), 'ringraft-cgroup-'));
  t.teardown(() => rmSync(mountPoint, { recursive: true }));
  mkdirSync(dirname(join(mountPoint, file)), { recursive: true });
  writeFileSync(join(mountPoint, file), text);
  return findCpuController(mountPoint);
}

/** The quota and the period for a large share, a small one, and no limit. */
function settingsOf(controller: CpuController, files: readonly string[]): string[] {
  const quota = new CpuQuota(controller, 7);
  return [0.15, 1 / 25, undefined].map((share) => {
    quota.set(share);
    return files.map((file) => readFileSync(join(controller.root, 'ringraft-measure-7', file), 'utf8')).join(' ');
  });
}

test('a small share gets a longer period, because a quota is at least a millisecond', (t) => {
  const first = controllerWith(t, 'cpu/cpu.cfs_quota_us', '-1') as CpuController;
  t.deepEqual(settingsOf(first, ['cpu.cfs_quota_us', 'cpu.cfs_period_us']), ['1500 10000', '1000 25000', '-1 10000']);
  const second = controllerWith(t, 'cgroup.subtree_control', 'cpuset cpu io\n') as CpuController;
  t.deepEqual(settingsOf(second, ['cpu.max']), ['1500 10000', '1000 25000', 'max 10000']);
});

test('version 2 needs the cpu controller enabled', (t) => {
  t.is(controllerWith(t, 'cgroup.subtree_control', 'cpuset io\n'), undefined);
});
