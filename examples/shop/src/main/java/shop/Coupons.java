package shop;

import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.transaction.annotation.Transactional;
import quorlock.spring.boot.WithLock;

public interface Coupons extends JpaRepository<Coupon, String> {
    /** Returns false if the coupon is used up. */
    @WithLock(name = "'coupon/' + #code", waitTime = "30s", fenced = true)
    @Transactional
    default boolean redeem(String code) {
        Coupon coupon = findById(code).orElseThrow();
        if (coupon.usesLeft == 0) {
            return false;
        }
        coupon.usesLeft--;
        return true;
    }
}
