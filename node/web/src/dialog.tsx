// A modal dialog that is open while it is in the document. A click beside it does not close it, because its form would be lost.

import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

interface DialogProps {
  title: string;
  class: string;
  onClose: () => void;
  children: (close: () => void) => ComponentChildren;
}

export function Dialog({ title, class: kind, onClose, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current!.showModal(), []);
  const close = () => dialog.current?.close();
  return (
    <dialog ref={dialog} class={kind} aria-label={title} onClose={onClose}>
      <div class="title">
        <h2>{title}</h2>
        <button type="button" class="btn" onClick={close}>
          Close <kbd class="wide">esc</kbd>
        </button>
      </div>
      {children(close)}
    </dialog>
  );
}
