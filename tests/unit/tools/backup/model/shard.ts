/**
 * One shard of the model: a log, and the nodes that lead it one after another. Who was deposed does not know it at first: what he proposes
 * is lost. Of what was proposed and is not committed the next leader may have a part.
 */
import type { Rules } from './rules.js';
import { type Command, State } from './state.js';

export type Asked = { outcome: boolean | undefined };
type Entry = { readonly command: Command; readonly asked: Asked };
type Hold = { readonly cut: number; readonly term: number; readonly endsAt: number };

export class Node {
  /** In which it leads, as far as it knows; 0: it does not. */
  term = 0;
  hold: Hold | undefined;
  waiting: Entry[] = [];
}

export class Shard {
  readonly nodes = [new Node(), new Node(), new Node()] as const;
  readonly state = new State();
  /** By the cut that they are of. */
  readonly copies = new Map<number, State>();
  leader: Node = this.nodes[0];
  private term = 1;
  /** Not committed yet. */
  private open: Entry[] = [];

  constructor(
    private readonly rules: Rules,
    private readonly now: () => number,
  ) {
    this.leader.term = 1;
  }

  /** `kept`: how much of what is open the new leader has. */
  elect(node: Node, kept: number): void {
    this.open = this.open.slice(0, kept);
    this.term++;
    this.leader = node;
    node.term = this.term;
    node.waiting = [];
  }

  /** Who was deposed hears of it. */
  notice(node: Node): void {
    if (node === this.leader) return;
    node.term = 0;
    node.waiting = [];
  }

  private isHeld({ hold, term }: Node): boolean {
    return hold !== undefined && hold.term === term && this.now() < hold.endsAt;
  }

  ask(node: Node, command: Command): Asked {
    const entry = { command, asked: { outcome: undefined } };
    const mayPass = command.kind === 'finish' && !this.rules.holdsFinish;
    if (node.term > 0 && this.isHeld(node) && !mayPass) node.waiting.push(entry);
    else this.propose(node, entry);
    return entry.asked;
  }

  private propose(node: Node, entry: Entry): void {
    if (node.term === this.term) this.open.push(entry);
  }

  /** Gives whether it does. */
  holdFor(node: Node, cut: number, time: number): boolean {
    if (node.term === 0) return false;
    node.hold = { cut, term: node.term, endsAt: this.now() + time };
    return true;
  }

  /** Puts the barrier into the log, and lets everything go on. False: it counts for nothing. */
  cut(node: Node, cut: number): boolean {
    const { hold, term } = node;
    if (hold?.cut !== cut || term === 0) return false;
    if (hold.term !== term && this.rules.looksAtTheTerm) return false;
    if (hold.endsAt <= this.now() && this.rules.looksAtTheEnd) return false;
    this.propose(node, { command: { kind: 'barrier', cut }, asked: { outcome: undefined } });
    this.release(node);
    return true;
  }

  release(node: Node): void {
    node.hold = undefined;
    for (const entry of node.waiting.splice(0)) this.propose(node, entry);
  }

  /** The first of what is open is on a majority. */
  commit(): void {
    const entry = this.open.shift();
    if (entry === undefined) return;
    const { command, asked } = entry;
    asked.outcome = this.state.apply(command);
    if (command.kind === 'barrier') this.copies.set(command.cut, this.state.copy());
  }

  tick(): void {
    for (const node of this.nodes) if (node.hold !== undefined && !this.isHeld(node)) this.letGo(node);
  }

  /** The time of the hold is over, or its term: what waited goes on. */
  private letGo(node: Node): void {
    const { hold } = node;
    this.release(node);
    // The mistakes need to know that there was one.
    node.hold = hold;
  }
}
