<!-- @component A checkbox that adds its value to a list, or takes it out. -->
<script lang="ts">
  import Field from './Field.svelte';

  let { label, value, chosen = $bindable() }: { label: string; value: string; chosen: string[] } = $props();

  function choose(checked: boolean): void {
    const others = chosen.filter((other) => other !== value);
    chosen = checked ? [...others, value] : others;
  }
</script>

<Field {label} inline><input type="checkbox" bind:checked={() => chosen.includes(value), choose} /></Field>
