package shop;

import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import quorlock.ConflictException;

/** Two ways to check a contended entity with a {@code @Version} before its lock. */
@RestController
public class Checkout {
    private final Coupons coupons;

    Checkout(Coupons coupons) {
        this.coupons = coupons;
    }

    /** This loads no entity before the lock, so it has no conflict. */
    @PostMapping("/redeem")
    boolean redeem(@RequestParam String code) {
        return coupons.existsById(code) && coupons.redeem(code);
    }

    /**
     * The version may change while this waits for the lock, so the retry must not load the entity early again. The rollback detaches every
     * entity of the request, and later changes to those are not saved.
     */
    @PostMapping("/redeem-after-lookup")
    boolean redeemAfterLookup(@RequestParam String code) {
        try {
            return coupons.findById(code).isPresent() && coupons.redeem(code);
        } catch (ConflictException conflict) {
            return redeem(code);
        }
    }
}
