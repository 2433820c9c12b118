// @ts-check
// The overview, groups and nodes.

export {};
