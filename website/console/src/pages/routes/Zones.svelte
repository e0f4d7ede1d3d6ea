<!-- @component The floating address and the connected DNS zones, if there are any. -->
<script lang="ts">
  import { sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Notice from '../../ui/Notice.svelte';

  interface DNS {
    Zones: {
      Name: string;
      Provider: string;
      Problem?: string;
      Names?: { Name: string; Values?: string[]; Problem?: string }[];
    }[];
    Floating?: { Address: string; Node?: string; Problem?: string };
    Avoided?: { Node: string; Problem: string }[];
  }

  const dns = query<DNS>(() => '/v1/operator/dns');
  const floating = $derived(dns.data?.Floating);
</script>

{#if floating?.Problem}
  <Notice tone="bad" title="Floating address {floating.Address}">{sentence(floating.Problem)}</Notice>
{:else if floating}
  <Card title="Floating address"><p>{floating.Address} is on {floating.Node}.</p></Card>
{/if}
{#each dns.data?.Avoided ?? [] as node (node.Node + node.Problem)}
  <Notice tone="warn" title="Clients are not sent to {node.Node}">{sentence(node.Problem)}</Notice>
{/each}
{#each dns.data?.Zones ?? [] as zone (zone.Name)}
  {#if zone.Problem}<Notice tone="warn" title="DNS zone {zone.Name}">{sentence(zone.Problem)}</Notice>{/if}
  <Card title="DNS zone {zone.Name} ({zone.Provider})" flush>
    <ul class="list">
      {#each zone.Names ?? [] as name (name.Name)}
        <li>
          <strong>{name.Name}</strong>
          <span class="muted">{name.Values?.join(', ')}</span>
          {#if name.Problem}<p>Left alone, as {name.Problem}.</p>{/if}
        </li>
      {:else}
        <li class="muted">{zone.Problem ? 'Its names are not known.' : 'No route has a host in this zone.'}</li>
      {/each}
    </ul>
  </Card>
{/each}
