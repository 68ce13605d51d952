/**
 * Dialogs for commands: a form if the command has options, a preview of its effect, and a button that runs it.
 *
 * The preview is repeated while the dialog is open, so its numbers are true at the moment of the decision.
 */

import { clusterBadge } from "./cluster.js";
import { h, render } from "./dom.js";
import { Feed } from "./feed.js";
import { field } from "./fields.js";
import { announce, problem } from "./parts.js";

const PREVIEW_MS = 3_000;

/**
 * Effect of a command.
 *
 * @typedef {object} Preview
 * @property {*} body What the user should know before the command runs.
 * @property {string} [confirm] Text of the button that runs the command. Without it, the command cannot run.
 * @property {boolean} [isDangerous] Whether data or work can be lost.
 * @property {boolean} [isFinal] Whether the preview is not repeated, because it takes long.
 */

/**
 * Open a dialog for a command.
 *
 * @param {object} command
 * @param {string} command.title Question or name of the command.
 * @param {Array<object>} [command.fields] Options of the command, for `fields.js`.
 * @param {object} [command.values] Values of the options at the beginning.
 * @param {boolean} [command.isForm] Whether the user asks for the preview, because options have to be filled in first.
 * @param {Promise<void>} [command.loading] Settles when the fields have their choices.
 * @param {function(object, AbortSignal): Promise<Preview>} command.preview Finds out the effect.
 * @param {function(object, {report: function(string): void, signal: AbortSignal}): Promise<string|object>} command.run
 *   Runs the command, and may report its progress. Returns a short message, or a description that stays until the user
 *   closes it.
 * @param {boolean} [command.isInterruptible] Whether the user may close the dialog while the command runs.
 */
export function openDialog(command) {
  new CommandDialog(command, document.getElementById("dialog")).open();
}

class CommandDialog {
  constructor(command, element) {
    this._command = command;
    this._element = element;
    this._values = { ...command.values };
    this._feed = null;
    this._error = null;
    this._result = null;
    this._isBusy = false;
    this._isClosed = false;
    this._closed = new AbortController();
    this._progress = "";
  }

  open() {
    this._element.onclose = () => {
      this._isClosed = true;
      this._feed?.stop();
      this._closed.abort();
      render(this._element); // Nothing that was typed in stays, such as a password.
    };
    // While a command runs, its result must not get lost.
    this._element.oncancel = (event) => {
      if (this._isBusy && !this._command.isInterruptible) event.preventDefault();
    };
    this._element.showModal();
    this._command.loading?.then(() => this._isClosed || this._draw());
    if (!this._command.isForm) this._startPreview();
    this._draw();
    // Enter on a checkbox would confirm a dangerous command.
    const fields = "form [autofocus], form input:not([type=checkbox]), form select, form .cancel";
    const controls = this._element.querySelectorAll(fields);
    [...controls].find((control) => !control.closest("details"))?.focus();
  }

  _startPreview() {
    this._feed?.stop();
    this._feed = new Feed(
      (signal) => this._command.preview(this._values, signal),
      () => this._draw(),
      PREVIEW_MS,
      (preview) => preview.isFinal,
    );
  }

  _change(name, value) {
    this._values = { ...this._values, [name]: value };
    this._error = null;
    this._feed?.stop();
    this._feed = null;
    if (!this._command.isForm) this._startPreview();
    this._draw();
  }

  /** Show the preview. The Enter key in a field submits the form, so this must never run the command. */
  _submit(event) {
    event.preventDefault();
    if (this._feed || this._result) return;
    this._startPreview();
    this._draw();
  }

  async _run() {
    if (this._isBusy) return;
    this._isBusy = true;
    this._error = null;
    this._draw();
    const report = (text) => {
      this._feed.stop();
      this._progress = text;
      this._draw();
    };
    try {
      const result = await this._command.run(this._values, { report, signal: this._closed.signal });
      this._feed.stop();
      if (typeof result === "string") {
        this._element.close();
        announce(result);
      } else {
        this._result = result;
      }
    } catch (error) {
      this._error = error;
      if (this._progress && !this._closed.signal.aborted) this._startPreview();
    }
    if (this._closed.signal.aborted) return;
    this._isBusy = false;
    this._progress = "";
    this._draw();
    // The button that was pressed was disabled meanwhile, and has lost the focus.
    if (this._element.open) this._element.querySelector(".cancel").focus();
  }

  _draw() {
    if (!this._element.open || this._closed.signal.aborted) return;
    const { title, fields = [] } = this._command;
    const preview = this._feed?.value;
    const error = this._error ?? this._feed?.error;
    const shown = fields.filter((entry) => !entry.isShown || entry.isShown(this._values));
    const rare = shown.filter((entry) => entry.isRare);
    const describe = (entry) =>
      field(entry, this._values[entry.name], (value) => this._change(entry.name, value), error?.field);
    render(
      this._element,
      h(
        "form",
        { onsubmit: (event) => this._submit(event), "aria-busy": String(this._isBusy) },
        h("div", { class: "heading" }, h("h2", { id: "dialog-title" }, title), clusterBadge()),
        this._result ?? [
          shown.filter((entry) => !entry.isRare).map(describe),
          rare.length > 0 && h("details", { class: "field" }, h("summary", null, "More options"), rare.map(describe)),
          this._feed &&
            !preview &&
            !error &&
            h("p", { class: "quiet", role: "status" }, "Finding out what this does …"),
          preview && h("div", { class: "preview" }, preview.body),
          this._progress && h("p", { role: "status" }, `Now: ${this._progress}`),
        ],
        h("div", { class: "buttons" }, error && problem(error.message), this._buttons(preview)),
      ),
    );
  }

  _buttons(preview) {
    const isLocked = this._isBusy && !this._command.isInterruptible;
    const close = (text) =>
      h(
        "button",
        { type: "button", key: "close", class: "cancel", disabled: isLocked, onclick: () => this._element.close() },
        text,
      );
    if (this._result) return close("Close");
    if (!this._feed)
      return [close("Cancel"), h("button", { key: "preview", type: "submit", class: "main" }, "Preview")];
    if (!preview?.confirm) return close(preview ? "Close" : "Cancel");
    const kind = preview.isDangerous ? "main dangerous" : "main";
    return [
      close(this._progress ? "Stop watching" : "Cancel"),
      h(
        "button",
        { key: "run", type: "button", class: kind, disabled: this._isBusy, onclick: () => this._run() },
        this._isBusy ? "Working …" : preview.confirm,
      ),
    ];
  }
}
