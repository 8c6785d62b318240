/** The program that the watchdog of `kvctl lock` runs when kvctl has died. Its argument is the job's traits as JSON. */
import { type JobIdentity, killProcesses } from './commands/locks/job-processes.js';

await killProcesses(JSON.parse(process.argv[2] ?? '') as JobIdentity);
