/**
 * Goal: kvd.yaml and rollout.sh do what docs/deployment.md says. Method: the real control plane schedules and evicts
 * the pods, whose commands run as processes and form a real cluster.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../../../src/base/index.js';
import { brokenImage, isReady, Kubelet, type Pod, podsPath } from '../../../support/deployment/kubelet.js';
import { ControlPlane, missingPrograms, run, stopProcess } from '../../../support/deployment/kubernetes.js';
import { freePort } from '../../../support/free-port.js';
import { startNatsServer } from '../../../support/nats/nats-server.js';
import { until } from '../../../support/until.js';

const deployed = join(packageRoot(), 'scripts', 'deploy', 'kubernetes');
const manifests = readFileSync(join(deployed, 'kvd.yaml'), 'utf8');
const skip = missingPrograms.length > 0 && `not installed: ${missingPrograms.join(', ')}`;

const uidsOf = (pods: readonly Pod[]): readonly string[] => pods.map(({ metadata }) => metadata.uid);
const refusalOf = ({ status }: Pod): string => status.conditions?.find(({ message }) => message)?.message ?? '';

t.test('the manifests on a control plane', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-kubernetes-'));
  const leafPort = await freePort();
  const nats = await startNatsServer(`leafnodes { listen: "127.0.0.1:${leafPort}" }`);
  const plane = new ControlPlane(directory);
  let started: Kubelet | undefined;
  t.teardown(async () => {
    try {
      await started?.stop();
    } finally {
      await Promise.all([plane.stop(), nats.stop()]);
      rmSync(directory, { recursive: true, force: true });
    }
  });
  await plane.startApi();
  const kubectl = (...args: string[]) => plane.kubectl(args);
  const apply = (text: string) => plane.kubectl(['apply', '--validate=strict', '-f', '-'], text);

  await t.test('they apply over a StatefulSet with the default update strategy', async (t) => {
    const strategy = () => kubectl('get', 'statefulset', 'kvd', '-o', 'jsonpath={.spec.updateStrategy.type}');
    await apply(manifests.replace(/^ {2}updateStrategy:\n(?: {4}.*\n)+/m, ''));
    t.equal(await strategy(), 'RollingUpdate');
    await apply(manifests);
    t.equal(await strategy(), 'OnDelete');
    await kubectl('delete', 'statefulset', 'kvd');
  });

  await apply(manifests);
  const config = (await kubectl('get', 'configmap', 'ringraft', '-o', 'jsonpath={.data.cluster\\.config\\.json}'))
    .replace('nats://nats:4222', nats.url)
    .replace('nats://nats:7422', `nats://127.0.0.1:${leafPort}`);
  const kubelet = new Kubelet(plane, directory, config);
  started = kubelet;
  const rollOut = (timeout: number) =>
    run(['sh', join(deployed, 'rollout.sh')], { ...kubelet.env, ROLLOUT_TIMEOUT: String(timeout) });
  const kvctl = async (...args: string[]): Promise<string> => {
    const { code, output } = await run(['kvctl', '--timeout', '60s', ...args], kubelet.env);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${output}`);
    return output;
  };
  const untilReady = (count: number) =>
    until(`there are ${count} ready pods`, async () => {
      const pods = await kubelet.pods();
      return pods.length === count && pods.every(isReady) && pods;
    });
  const untilOneLacksMachine = () =>
    until('a pod finds no machine', async () =>
      (await kubelet.pods()).some((pod) => /anti-affinity/.test(refusalOf(pod))),
    );
  const machinesOf = (pods: readonly Pod[]) => pods.map(({ spec }) => spec.nodeName).sort();
  const members = async (): Promise<number> => JSON.parse(await kvctl('node', 'ready', '-o', 'json')).nodes.length;

  await t.test('each pod gets a machine of its own, and two thirds of its memory limit', async (t) => {
    for (const name of ['v1', 'v2', 'v3', 'v4', 'v5']) await plane.addVolume(name);
    await plane.addMachine('control', [{ key: 'node-role.kubernetes.io/control-plane', effect: 'NoSchedule' }]);
    for (const name of ['m1', 'm2']) await plane.addMachine(name);
    plane.startControllers();
    await untilOneLacksMachine();
    t.same(machinesOf(await kubelet.pods()), ['m1', 'm2', undefined]);
    await plane.addMachine('m3');
    t.same(machinesOf(await untilReady(3)), ['m1', 'm2', 'm3']);
    for (const child of kubelet.processes.values()) {
      t.match(
        (await run(['ps', '-ww', '-o', 'args=', '-p', String(child?.pid)], kubelet.env)).output,
        '--memory 682MiB',
      );
    }
    await kvctl('put', 'greeting', 'hello');
  });

  let minReady = 3;
  kubelet.onPods = (pods) => {
    minReady = Math.min(minReady, pods.filter(isReady).length);
  };

  await t.test('a rollout takes no second pod while a machine is down', async (t) => {
    const [lost, ...others] = (await kubelet.pods()) as [Pod, Pod, Pod];
    const remaining = async () => uidsOf((await kubelet.pods()).filter(isReady));
    kubelet.silentMachines.add(lost.spec.nodeName);
    await stopProcess(kubelet.processes.get(lost.metadata.uid), 'SIGKILL');
    await kubectl('set', 'image', 'statefulset/kvd', 'kvd=ringraft:next');
    await until('the script hears of the failure from the cluster', async () =>
      (await rollOut(0)).output.includes('kvd-0 is not ready'),
    );
    t.same(await remaining(), uidsOf([lost, ...others]), 'although Kubernetes has not noticed it');

    await kubelet.reportReadiness(lost, false);
    await until('the script has evicted the lost pod', async () =>
      (await rollOut(0)).output.includes('stopped: not ready: kvd-0'),
    );
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: 'kvd-2' } };
    await t.rejects(plane.api('POST', `${podsPath}/kvd-2/eviction`, eviction), /disruption budget/, 'nor does a drain');
    t.same(await remaining(), uidsOf(others));

    kubelet.silentMachines.clear();
    t.match(await rollOut(300), { code: 0, output: /replacing kvd-2.*replacing kvd-1.*up to date/s });
    for (const { spec } of await untilReady(3)) t.equal(spec.containers[0].image, 'ringraft:next');
    t.equal(minReady, 2);
  });

  await t.test('a rollout stops at a pod that does not become ready, and can be undone', async (t) => {
    const untouched = uidsOf(await kubelet.pods()).slice(0, 2);
    await kubectl('set', 'image', 'statefulset/kvd', `kvd=${brokenImage}`);
    await until('a pod has the broken image', async () => {
      const { code } = await rollOut(0);
      return code === 1 && (await kubelet.pods()).some(({ spec }) => spec.containers[0].image === brokenImage);
    });
    t.match(await rollOut(5), { code: 1, output: /the rollout has stopped: not ready: kvd-2/ });
    await kubectl('rollout', 'undo', 'statefulset/kvd');
    t.match(await rollOut(300), { code: 0, output: /replacing kvd-2/ });
    t.same(uidsOf(await untilReady(3)).slice(0, 2), untouched);
    t.equal(minReady, 2);
  });

  await t.test('more pods join, leave, and join again with their old volumes', async (t) => {
    const scale = (count: number) => kubectl('scale', 'statefulset', 'kvd', '--replicas', String(count));
    await scale(5);
    await untilOneLacksMachine();
    for (const name of ['m4', 'm5']) await plane.addMachine(name);
    t.same(machinesOf(await untilReady(5)), ['m1', 'm2', 'm3', 'm4', 'm5']);
    t.equal(await until('all nodes are ready', members), 5);
    for (const node of ['kvd-4', 'kvd-3']) await kvctl('node', 'decommission', node, '--wait');
    await scale(3);
    await untilReady(3);
    t.equal(await until('all nodes are ready', members), 3);
    await scale(4);
    await untilReady(4);
    t.equal(await until('all nodes are ready', members), 4);
    t.match(await kvctl('get', 'greeting'), /^hello/);
  });
});
