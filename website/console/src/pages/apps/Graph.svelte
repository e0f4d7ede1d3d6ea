<!-- @component Rows of boxes. The browser lays them out, and the arrows are drawn where they end up. -->
<script lang="ts">
  import Icon from '../../ui/Icon.svelte';
  import Status from '../../ui/Status.svelte';
  import type { Box } from './graph';

  let { rows }: { rows: Box[][] } = $props();
  let width = $state(0);
  let pointed = $state('');
  let arrows = $state.raw<{ from: string; to: string; shape: string }[]>([]);
  const titles = $derived(new Map(rows.flat().map((box) => [box.id, box.title])));

  function draw(area: HTMLElement): void {
    void width;
    const elements = new Map([...area.querySelectorAll('a')].map((element) => [element.dataset.box, element]));
    arrows = rows.flat().flatMap((box) =>
      [...new Set(box.uses)].flatMap((to) => {
        const a = elements.get(box.id);
        const b = elements.get(to);
        if (!a || !b || a === b) {
          return [];
        }
        const [x1, y1] = [a.offsetLeft + a.offsetWidth / 2, a.offsetTop + a.offsetHeight];
        const [x2, y2] = [b.offsetLeft + b.offsetWidth / 2, b.offsetTop - 2];
        const middle = (y1 + y2) / 2;
        return [
          { from: box.id, to, shape: `M${x1},${y1}C${x1},${middle} ${x2},${middle - 8} ${x2},${y2 - 6}V${y2}m-4,-5l4,5l4,-5` },
        ];
      }),
    );
  }
</script>

<div class="graph" bind:clientWidth={width} {@attach draw}>
  <svg aria-hidden="true">
    {#each arrows as arrow, i (i)}<path class={{ lit: pointed === arrow.from || pointed === arrow.to }} d={arrow.shape} />{/each}
  </svg>
  {#each rows as row, i (i)}
    <div class="layer">
      {#each row as box (box.id)}
        <a
          href={box.href}
          class={{ job: box.status }}
          data-box={box.id}
          onpointerenter={() => (pointed = box.id)}
          onpointerleave={() => (pointed = '')}
        >
          <span class="row head">
            <span class="muted"><Icon icon={box.icon} /></span>
            <strong class="grow truncate" title={box.title}>{box.title}</strong>
            {#if box.status}<Status word={box.status} />{/if}
          </span>
          <span class="small muted truncate" title={box.line}>{box.line}</span>
          {#if box.uses.length > 0}<span class="unseen">uses {box.uses.map((id) => titles.get(id)).join(', ')}</span>{/if}
        </a>
      {/each}
    </div>
  {/each}
</div>

<style>
  .graph {
    position: relative;
    display: flex;
    flex-direction: column;
    gap: 40px;
    padding: var(--s5) var(--s2);
    background: radial-gradient(var(--line) 1px, transparent 1px) 0 0 / 18px 18px;
  }

  svg {
    position: absolute;
    inset: 0;
    width: 100%;
    height: 100%;
    fill: none;
    stroke: var(--muted);
    stroke-width: 1.3;
    stroke-linejoin: round;
  }

  .lit {
    stroke: var(--accent);
    stroke-width: 2.2;
  }

  .layer {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: center;
    gap: var(--s4) clamp(var(--s2), 3vw, 48px);
  }

  a {
    position: relative;
    display: flex;
    flex-direction: column;
    width: min(230px, 48%);
    padding: var(--s2) var(--s3);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--page);
    color: var(--text);
    text-decoration: none;
  }

  .job {
    background: var(--surface);
    box-shadow: 0 1px 3px #0000001a;
  }

  a:hover {
    border-color: var(--accent);
  }

  .head {
    gap: 0 6px;
  }

  strong {
    flex-basis: 50px;
  }
</style>
