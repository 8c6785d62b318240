/** kvctl backup verify: checks that all files of a backup exist and match their checksums. */

import { append } from '../../../../base/index.js';
import { counted } from '../../../../base/text/index.js';
import { chooseCluster, findChain, verifyLayer, type WrongFile } from '../../../backup/index.js';
import { exitCodes, json, write } from '../../../terminal/index.js';
import { type Command, optionalText } from '../../frame/command.js';
import { severalClustersMessage } from '../../parts/backup-clusters.js';
import { notRestorable, warnOfPassedOver, withDamageAdvice } from '../../parts/backup-faults.js';
import { fileProgress, storageIn, withId } from '../../parts/backup-options.js';
import { warnOfLevelOne } from '../../parts/level-one-backup.js';

export const verify: Command = {
  command: 'verify <directory>',
  describe: 'Verify the checksums of a backup',
  builder: (parser) =>
    withId(parser)
      .example('$0 backup verify /backups', 'verify the newest; exit code 1 if a file is missing or corrupt')
      .example('$0 backup verify /backups --id 2026-12-23T04-30-00Z', 'verify a specific backup'),
  async run({ io, args: { output } }, args) {
    const store = storageIn({ io }, args);
    const backupId = optionalText(args, 'id');
    const choice = await chooseCluster(store, { backupId, selector: optionalText(args, 'fromCluster') });
    if (choice.isInDoubt || choice.candidates.length > 1) {
      io.err.write(`kvctl: ${severalClustersMessage(choice, 'Verifying only the last of these')}\n`);
    }
    const fail = (error: unknown): never => {
      throw withDamageAdvice(error, notRestorable);
    };
    const chain = await findChain(store, backupId, undefined, choice.excluded).catch(fail);
    warnOfPassedOver(io, chain);
    warnOfLevelOne(io, chain.newest.manifest);
    const progress = fileProgress({ io }, 'verifying', chain);
    const wrong: (WrongFile & { readonly id: string })[] = [];
    let files = 0;
    try {
      for await (const layer of chain.layers()) {
        const { manifest } = layer;
        const found = await verifyLayer(layer, ({ bytes }) => progress.advance(bytes));
        append(
          wrong,
          found.map((file) => ({ id: manifest.id, ...file })),
        );
        files += manifest.files.length;
      }
    } catch (error) {
      fail(error);
    } finally {
      progress.stop();
    }
    const { id } = chain.newest.manifest;
    if (output === 'json')
      await write(io.out, json({ id, buildsOn: chain.length - 1, files, isSound: wrong.length === 0, wrong }));
    else {
      const lines = wrong.map(({ id: of, name, wrong: what }) => `${of}/${name} is ${what}\n`);
      const all = chain.length === 1 ? id : `${id} and the ${chain.length - 1} before it that it builds on`;
      const sound = `${all}: ${counted(files, 'file')}, all as ${files === 1 ? 'it was' : 'they were'} written\n`;
      await write(io.out, lines.length === 0 ? sound : lines.join(''));
      if (wrong.length > 0) io.err.write(`kvctl: files are missing or damaged. ${notRestorable}\n`);
    }
    return wrong.length === 0 ? exitCodes.ok : exitCodes.error;
  },
};
