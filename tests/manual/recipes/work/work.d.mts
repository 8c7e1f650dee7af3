export function step(fence: number): Promise<boolean>
