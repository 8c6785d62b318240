/** kvctl backup verify: checks that all files of a backup exist and match their checksums. */

import { append } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { chooseCluster, type DamagedFile, findChain, verifyLayer } from '../../../backup/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import { severalClustersMessage } from './backup-clusters.js';
import { backupIdArgs, fileProgress, openBackupStorage } from './backup-options.js';
import {
  notRestorableAdvice,
  throwIfDirectoryIsMissing,
  warnOfSkippedBackups,
  withDamageAdvice,
} from './backup-problems.js';
import { warnOfLevelOne } from './level-one-backup.js';

export const verify = defineCommand({
  name: 'verify',
  describe: 'Verify the checksums of a backup',
  args: backupIdArgs,
  examples: [
    ['kvctl backup verify /backups', 'verify the newest; exit code 1 if a file is missing or corrupt'],
    ['kvctl backup verify /backups --id 2026-12-23T04-30-00Z', 'verify a specific backup'],
  ],
  async run(context, args) {
    const { io } = context;
    const store = openBackupStorage({ io }, args);
    const backupId = args.id;
    const clusterChoice = await chooseCluster(store, { backupId, selector: args.fromCluster });
    if (clusterChoice.isAmbiguous || clusterChoice.candidates.length > 1) {
      io.err.write(`kvctl: ${severalClustersMessage(clusterChoice, 'Verifying only the last of these')}\n`);
    }
    const throwWithAdvice = (error: unknown): never => {
      throwIfDirectoryIsMissing(error, args.directory);
      throw withDamageAdvice(error, notRestorableAdvice);
    };
    const chain = await findChain(store, backupId, undefined, clusterChoice.excludedIds).catch(throwWithAdvice);
    warnOfSkippedBackups(io, chain);
    warnOfLevelOne(io, chain.newestLayer.manifest);
    const progress = fileProgress({ io }, 'verifying', chain);
    const wrong: (DamagedFile & { readonly id: string })[] = [];
    let files = 0;
    try {
      for await (const layer of chain.layers()) {
        const { manifest } = layer;
        const damagedInLayer = await verifyLayer(layer, ({ bytes }) => progress.advance(bytes));
        append(
          wrong,
          damagedInLayer.map((file) => ({ id: manifest.id, ...file })),
        );
        files += manifest.files.length;
      }
    } catch (error) {
      throwWithAdvice(error);
    } finally {
      progress.stop();
    }
    const { id } = chain.newestLayer.manifest;
    const lines = wrong.map(({ id: backupId, name, wrong: damageKind }) => `${backupId}/${name} is ${damageKind}\n`);
    const chainText = chain.length === 1 ? id : `${id} and the ${chain.length - 1} before it that it builds on`;
    const intactMessage = `${chainText}: ${pluralize(files, 'file')}, all as ${files === 1 ? 'it was' : 'they were'} written\n`;
    await context.print(
      { id, buildsOn: chain.length - 1, files, isSound: wrong.length === 0, wrong },
      lines.length === 0 ? intactMessage : lines.join(''),
    );
    if (wrong.length > 0) context.remark(`kvctl: files are missing or damaged. ${notRestorableAdvice}\n`);
    return wrong.length === 0 ? exitCodes.ok : exitCodes.error;
  },
});
