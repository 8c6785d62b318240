/** Decides whether a local cluster serves JetStream key-value clients, and tells the user of a cluster that does not. */
import { join } from 'node:path';
import { shellQuote } from '../../../../base/text/index.js';
import { type JetStreamSubjects, servesJetStream } from '../../../../protocol/config/index.js';
import { fileNames } from '../../../security/index.js';

/**
 * The settings that `kvctl up` adds for an unsecured cluster whose configuration does not mention JetStream. Its nats-server
 * has neither JetStream nor users, so these subjects are free, and every client may manage buckets anyway.
 */
export const localJetStreamSettings = (config: JetStreamSubjects & { readonly jetstreamManagesBuckets?: boolean }) =>
  config.jetstreamDomain === undefined && config.jetstreamDefault === undefined
    ? { jetstreamDefault: true, jetstreamManagesBuckets: config.jetstreamManagesBuckets ?? true }
    : undefined;

/** For `kvctl init` without `--secure`. Empty if the configuration serves these clients. */
export const plainJetStreamNote = (config: JetStreamSubjects): string =>
  servesJetStream(config)
    ? ''
    : 'note: `kvctl up` serves JetStream KV clients, but nodes that you start yourself do not. For those, repeat this command with --force and --jetstream-default, or --jetstream-domain NAME if NATS has JetStream\n';

/** A secured cluster grants no subjects unasked. Empty if the configuration serves these clients. */
export function securedJetStreamNote(config: JetStreamSubjects, directory: string): string {
  if (servesJetStream(config)) return '';
  const settingsStep = `set "jetstreamDefault": true (or a "jetstreamDomain") in ${join(directory, fileNames.nodes)}`;
  const refreshStep = `run \`kvctl init --secure ${shellQuote(directory)} --refresh\``;
  return `note: JetStream KV clients are not served. To serve them, ${settingsStep}, ${refreshStep}, and restart nats-server and the nodes\n`;
}
