<!-- @component A bar for work that is under way. -->
<script lang="ts">
  let { label, done, total }: { label: string; done: number; total: number } = $props();
  const shown = $derived(Math.min(done, total));
</script>

<div class="bar" role="progressbar" aria-label={label} aria-valuenow={shown} aria-valuemax={total}>
  <i style:width="{(100 * shown) / (total || 1)}%"></i>
</div>

<style>
  .bar,
  i {
    display: block;
    height: 8px;
    border-radius: 4px;
    background: var(--line);
  }

  i {
    background: var(--busy);
    transition: width 0.4s;
  }
</style>
