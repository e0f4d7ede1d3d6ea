<script lang="ts">
  import { ApiError, get } from '../../api/client';
  import { objectsURL, type ObjectRow } from '../../api/objects';
  import { sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import { delayOf, resultOf } from './state';

  let { namespace, group, kind, name }: { namespace: string; group: string; kind: string; name: string } = $props();

  async function load(address: string, signal: AbortSignal): Promise<ObjectRow> {
    const row = (await get<ObjectRow[]>(address, { signal })).find((row) => row.Namespace === namespace);
    if (!row) {
      throw new ApiError(404, 'It does not exist, or your token may not read it.');
    }
    return row;
  }

  const object = query(() => objectsURL({ namespace: namespace || '*', group, kind, name }), {
    topics: ['Job', 'Variable'],
    load,
  });
  const result = $derived(object.data && resultOf(object.data));
  const delay = $derived(object.data && delayOf(object.data));
</script>

<Page title="{kind} {name}" trail={[{ label: 'Kubernetes objects', href: '/ui/objects' }]}>
  {#snippet badges()}
    {#if delay}<Status word={delay.word} tone="warn" />{/if}
    <InNamespace {namespace} />
  {/snippet}
  {#snippet details()}
    {#if result}<p>{result.noun} <a href={result.href}>{result.name}</a></p>{/if}
    {#if object.data}<span>Created <Time at={object.data.CreateTime} /></span>{/if}
  {/snippet}

  <Loaded query={object} what="the object">
    {#snippet children(row)}
      {#if delay}<Notice tone="warn">{sentence(delay.detail)}</Notice>{/if}
      <Card title="Manifest">
        {#if row.Variable}<p class="muted">It has only the keys. The values are in the variable.</p>{/if}
        <Code text={JSON.stringify(JSON.parse(row.Manifest ?? '{}'), null, 2)} />
      </Card>
    {/snippet}
  </Loaded>
</Page>
