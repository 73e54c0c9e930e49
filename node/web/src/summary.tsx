// The figures at the top of the view of the mesh.

import type { VNode } from "preact";

export type Figure = [name: string, figure: string, note: string];

export const Summary = ({ figures }: { figures: Figure[] }): VNode => (
  <section class="sum" aria-label="Summary">
    {figures.map(([name, figure, note]) => (
      <div key={name}>
        <h2>{name}</h2>
        <strong>{figure}</strong>
        <p>{note}</p>
      </div>
    ))}
  </section>
);
