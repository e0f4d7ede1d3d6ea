// Durations in nanoseconds, as the API takes them.

export const second = 1e9;
export const minute = 60 * second;
export const hour = 60 * minute;
export const day = 24 * hour;
