<!-- @component The search and the filters above a list. Apply them with narrowed(). -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import type { ListFilter } from '../lib/filters';
  import Filter from './Filter.svelte';
  import SearchBox from './SearchBox.svelte';

  interface Props {
    search: string;
    /** all are the rows before they are narrowed. */
    all: T[];
    filters: ListFilter<NoInfer<T>>[];
    /** summary says how many rows are left. */
    summary: string;
    children?: Snippet;
  }

  let { search, all, filters, summary, children }: Props = $props();
</script>

<div class="row">
  <SearchBox label={search} />
  {#each filters as filter (filter.param)}
    <Filter param={filter.param} label={filter.label} all={filter.all} options={all.flatMap(filter.of)} />
  {/each}
  {@render children?.()}
  {#if all.length > 0}<span class="small muted">{summary}</span>{/if}
</div>
