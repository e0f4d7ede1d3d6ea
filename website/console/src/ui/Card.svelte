<!-- @component A titled box. With flush it has no padding, for a Table or a .list. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title?: string;
    flush?: boolean;
    actions?: Snippet;
    children: Snippet;
  }

  let { title, flush, actions, children }: Props = $props();
</script>

<section>
  {#if title}
    <div class={['row head', { flush }]}>
      <h2 class="grow">{title}</h2>
      {#if actions}<div class="row">{@render actions()}</div>{/if}
    </div>
  {/if}
  <div class={flush ? undefined : 'body stack'}>{@render children()}</div>
</section>

<style>
  section {
    min-width: 0;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
    overflow: clip;
  }

  /* Clipping to round corners would have the browser draw a long table again for every frame of scrolling. */
  section:has(:global(table.long)) {
    overflow: visible;
  }

  .head {
    min-height: 50px;
    padding: var(--s2) var(--s4);
  }

  h2 {
    flex-basis: auto;
  }

  .head.flush {
    border-bottom: 1px solid var(--line);
  }

  .body {
    padding: var(--s4);
  }

  .head + .body {
    padding-top: 0;
  }
</style>
