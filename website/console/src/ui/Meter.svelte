<!-- @component How much of a resource is reserved (the light bar) and used (the dark one). With compact, it fits a table. -->
<script lang="ts">
  import { percent } from '../lib/format';

  interface Props {
    label: string;
    total: number;
    reserved: number;
    /** used is in the same unit, and undefined if it is not measured. */
    used?: number;
    format: (value: number) => string;
    compact?: boolean;
  }

  let { label, total, reserved, used, format, compact }: Props = $props();
  const share = (value: number) => (total > 0 ? Math.min(1, value / total) : 0);
  const usedText = $derived(used === undefined ? '' : `, ${format(used)} used`);
  const text = $derived(`${label}: ${format(reserved)} of ${format(total)} reserved${usedText}`);
</script>

<div class={['meter', { compact, full: share(Math.max(reserved, used ?? 0)) >= 0.9 }]}>
  {#if !compact}
    <div class="row">
      <span class="grow name">{label}</span>
      <span class="muted small">{format(total)}</span>
    </div>
  {/if}
  <div class="bar" role="img" aria-label={text} title={text}>
    <i class="reserved" style:width="{100 * share(reserved)}%"></i>
    <i class="used" style:width="{100 * share(used ?? 0)}%"></i>
  </div>
  {#if compact}
    <span class="small muted figure">{percent(reserved, total)}</span>
  {:else}
    <div class="row small muted legend">
      <span><b class="reserved"></b>{format(reserved)} reserved ({percent(reserved, total)})</span>
      {#if used !== undefined}<span><b class="used"></b>{format(used)} used</span>{/if}
    </div>
  {/if}
</div>

<style>
  .meter {
    --fill: var(--accent);
    display: flex;
    flex-direction: column;
    gap: 6px;
  }

  .full {
    --fill: var(--warn-fill);
  }

  .compact {
    flex-direction: row;
    align-items: center;
  }

  .name {
    font-weight: 500;
  }

  .bar {
    display: grid;
    width: 100%;
    height: 8px;
    border-radius: 4px;
    background: var(--line);
  }

  i {
    grid-area: 1 / 1;
    border-radius: 4px;
  }

  b {
    display: inline-block;
    width: 8px;
    height: 8px;
    margin-right: 6px;
    border-radius: 2px;
  }

  .reserved {
    background: color-mix(in srgb, var(--fill) 42%, var(--surface));
  }

  .used {
    background: var(--fill);
  }

  .legend {
    gap: 0 var(--s4);
  }

  .figure {
    flex: none;
    width: 2.6em;
    text-align: end;
  }
</style>
