<script lang="ts">
  import { sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';

  interface Status {
    Rotation: { Steps: string[] | null; Finished: Record<string, number> | null };
    Problem: string;
  }

  const titles: Record<string, string> = {
    authority: 'Certificate authority',
    variables: 'Variables',
    gossip: 'Gossip',
    network: 'Tunnels',
  };
  const status = query<Status>(() => '/v1/operator/rotation', { minor: true });
  const step = $derived(status.data?.Rotation.Steps?.[0]);
</script>

{#snippet replaced(what: string)}<Time at={status.data?.Rotation.Finished?.[what]} />{/snippet}

{#if step}
  <Notice tone="neutral" title="Keys are being replaced">
    <p>The present step is: {step}. {sentence(status.data?.Problem ?? '')}</p>
    {#if step === 'wait for the operator'}
      <p>Once all who call the API trust the new authority, run <code>steppe rotate authority -finish</code>.</p>
    {/if}
  </Notice>
{/if}

<Card title="Keys" flush>
  <Loaded query={status} what="the keys">
    <Table
      label="Keys"
      rows={Object.keys(titles)}
      key={(what) => what}
      columns={[
        { title: 'Key', value: (what) => titles[what] ?? what },
        { title: 'To replace it', value: (what) => `steppe rotate ${what}`, muted: true, wide: true },
        { title: 'Replaced', cell: replaced, width: 140, right: true, muted: true },
      ]}
    />
  </Loaded>
</Card>
