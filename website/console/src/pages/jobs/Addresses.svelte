<!-- @component Where an app or a job is reached: its routes, or else the published ports of one instance. -->
<script lang="ts">
  import { path } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { readReach, whoIs } from '../../api/reach';
  import { query } from '../../lib/query.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';

  interface Allocation {
    AllocatedResources: { Shared: { Ports: { Label: string; Value: number; To: number; HostIP: string }[] | null } } | null;
    NetworkStatus: { Address: string; Direct?: boolean } | null;
  }

  let { urls, instances }: { urls: string[] | undefined; instances: InstanceRow[] } = $props();
  const mostShown = 5;
  const webPorts = [80, 3000, 5000, 8000, 8080, 8081, 8888, 9000];
  const running = $derived(instances.find((instance) => instance.ClientStatus === 'running'));
  const allocation = query<Allocation>(() => urls?.length === 0 && running && path`/v1/allocation/${running.ID}`);
  const reach = readReach(() => urls?.length === 0 && running);

  const ports = $derived(
    (allocation.data?.AllocatedResources?.Shared.Ports ?? []).map((port) => {
      const network = allocation.data?.NetworkStatus;
      const inside = port.To > 0 ? port.To : port.Value;
      const [host, number] = network?.Direct ? [network.Address, inside] : [port.HostIP, port.Value];
      const address = host.includes(':') ? `[${host}]:${number}` : `${host}:${number}`;
      const who = reach.all.find((each) => each.At === String(port.Value));
      if (who && !['everybody', 'network', 'unfiltered'].includes(who.Who) && host !== '127.0.0.1') {
        return `${address} (for ${whoIs(who)})`;
      }
      return webPorts.includes(inside) || /^(http|web|ui)$/.test(port.Label) ? `http://${address}` : address;
    }),
  );
  const all = $derived([...new Set([...(urls ?? []), ...ports])]);
</script>

{#each all.slice(0, mostShown) as address (address)}<ExternalLink href={address} />{/each}
{#if all.length > mostShown}<span>and {all.length - mostShown} more</span>{/if}
