<!-- @component What the loss of one machine would cost: all apps, or one. -->
<script lang="ts">
  import { count } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';

  interface Outlook {
    Machines: { ID: string; Name: string; Risks: { Namespace?: string; App?: string; Text: string; Cure?: string }[] }[];
  }

  let { app }: { app?: { Namespace: string; Name: string } } = $props();
  const mostShown = 5;
  const outlook = query<Outlook>(() => '/v1/whatif/losses');
  const risks = $derived(
    (outlook.data?.Machines ?? [])
      .flatMap(({ ID, Name, Risks }) => Risks.map((risk) => ({ ...risk, key: `${ID} ${risk.Text}`, machine: Name })))
      .filter((risk) => !app || (risk.Namespace === app.Namespace && risk.App === app.Name)),
  );
</script>

{#if risks.length > 0}
  <Card title="If a machine dies" flush>
    <ul class="list">
      {#each risks.slice(0, mostShown) as risk (risk.key)}
        <li>
          <p>Without <strong>{risk.machine}</strong>, {risk.Text}.</p>
          {#if risk.Cure}<p class="muted">Cure: {risk.Cure}</p>{/if}
        </li>
      {/each}
      {#if risks.length > mostShown}
        <li class="muted">And {count(risks.length - mostShown, 'more risk')}: see <code>steppe whatif -lose any</code>.</li>
      {/if}
    </ul>
  </Card>
{/if}
