<!-- @component Shows the dry run of a change. Unlike Loaded, it shows a refusal as an answer, and nothing that is stale. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import { sentence } from '../lib/format';
  import type { Query } from '../lib/query.svelte';
  import Loaded from './Loaded.svelte';
  import Notice from './Notice.svelte';

  let { query, children }: { query: Query<T>; children: Snippet<[T]> } = $props();
</script>

{#if query.error}
  <Notice tone="warn" title="This is not possible now" alert>{sentence(query.error.message)}</Notice>
{:else}
  <Loaded {query} what="what would happen" {children} />
{/if}
