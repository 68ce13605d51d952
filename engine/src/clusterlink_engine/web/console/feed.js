/**
 * Read data repeatedly while the page is visible.
 *
 * A feed rests for at least 20 times as long as its last call took, so that a page that is left open
 * costs the engine at most a twentieth of the time, however many mirror topics there are.
 */

import { now } from "./api.js";

const REST_PER_CALL = 20;
// After a call that has waited for news. Many events can come one after the other.
const SHORTEST_REST_MS = 250;
const MAX_REST_MS = 60_000;
const FAILED_REST_MS = 3_000;

/** Data that is read again and again. */
export class Feed {
  /**
   * Start to read.
   *
   * @param {function(AbortSignal, *): Promise<*>} read Returns new data. Gets the data before.
   * @param {function(): void} changed Called after each attempt.
   * @param {number} every Shortest time between two calls in milliseconds. 0 for calls that wait for news
   *   themselves.
   * @param {function(*): boolean} [isFinal] Returns whether the data need not be read again.
   */
  constructor(read, changed, every, isFinal = () => false) {
    /** Newest data, or undefined. */
    this.value = undefined;
    /** Failure of the last attempt, or null. */
    this.error = null;
    /** Time of the newest data in milliseconds, by the clock of the engine. */
    this.at = 0;
    this._read = read;
    this._changed = changed;
    this._every = every;
    this._isFinal = isFinal;
    this._stopped = new AbortController();
    this._wake = () => {};
    this._onVisible = () => document.hidden || this._wake();
    document.addEventListener("visibilitychange", this._onVisible);
    this._run();
  }

  /** Read at once, for example after a command. */
  refresh() {
    this._isDue = true;
    this._wake();
  }

  /** Stop to read. */
  stop() {
    this._stopped.abort();
    document.removeEventListener("visibilitychange", this._onVisible);
    this._wake();
  }

  async _run() {
    const { signal } = this._stopped;
    while (!signal.aborted) {
      this._isDue = false;
      const began = performance.now();
      try {
        this.value = await this._read(signal, this.value);
        this.error = null;
        this.at = now();
      } catch (error) {
        if (signal.aborted) return;
        this.error = error;
      }
      if (signal.aborted) return;
      const took = performance.now() - began;
      this._changed();
      if (!this.error && this._isFinal(this.value)) return;
      const rest = this._every ? Math.min(Math.max(this._every, took * REST_PER_CALL), MAX_REST_MS) : SHORTEST_REST_MS;
      await this._rest(this.error ? Math.max(rest, FAILED_REST_MS) : rest);
    }
  }

  async _rest(milliseconds) {
    let isOver = false;
    const timer = setTimeout(() => {
      isOver = true;
      this._wake();
    }, milliseconds);
    while (!this._stopped.signal.aborted && !this._isDue && (!isOver || document.hidden)) {
      await new Promise((resolve) => {
        this._wake = resolve;
      });
    }
    clearTimeout(timer);
  }
}
